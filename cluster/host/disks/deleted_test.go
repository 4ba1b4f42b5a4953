package disks

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
)

func TestTheDisksOfTheLastDeletedGuestOfAName(t *testing.T) {
	cfg := &config.Config{StateDir: t.TempDir()}
	at := func(name string) string { return filepath.Join(deletedDir(cfg), name) }
	for _, name := range []string{"g-9/disk0.raw", "g-9/disk1.raw", "g-10/disk0.raw", "g-10/vars.raw", "g-10/journal", "g-1/disk2.raw", "g-20-30/disk0.raw", "h-40/disk0.raw"} {
		if err := os.MkdirAll(filepath.Dir(at(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(at(name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := Deleted(cfg, "g"); !maps.Equal(got, map[string]string{"disk0": at("g-10/disk0.raw"), "vars": at("g-10/vars.raw")}) {
		t.Error(got)
	}
}
