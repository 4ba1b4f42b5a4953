package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/volume"
)

func TestImportToNamedStorage(t *testing.T) {
	t.Parallel()
	bulk, source, data := t.TempDir(), filepath.Join(t.TempDir(), "disk.raw"), bytes.Repeat([]byte{7}, 1<<20)
	host := &config.Config{StateDir: t.TempDir(), Storage: map[string]string{"bulk": bulk}}
	m := &importPlan{spec: raftstate.Spec{Disks: make([]raftstate.DiskSpec, 3)}}
	for _, name := range []string{"sda", "sdb", "sdc"} {
		m.images = append(m.images, sourceDisk{name: name, source: source, format: "raw"})
	}
	for _, bad := range []string{"", "sdz=bulk", "sda=", "../x"} {
		if m.chooseStorage([]string{bad}) == nil {
			t.Errorf("--storage %q was accepted", bad)
		}
	}
	if err := cmp.Or(m.chooseStorage([]string{"sda=default", "bulk"}), m.setFolders(host, "g")); !strings.Contains(fmt.Sprint(err), "not mounted") {
		t.Fatalf("an empty mount point: %v", err)
	}
	if err := cmp.Or(os.WriteFile(source, data, 0o600), os.WriteFile(filepath.Join(bulk, volume.Marker), nil, 0o600), m.setFolders(host, "g")); err != nil {
		t.Fatal(err)
	}
	made, err := importDisks(t.Context(), io.Discard, host.GuestDir("g"), m, func() error { return nil })
	if err = cmp.Or(err, adoptDisks(host.GuestDir("g"), made)); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"default", "bulk", "bulk"} {
		if got, err := os.ReadFile(made[i]); !bytes.Equal(got, data) || host.StorageOf(made[i]) != want {
			t.Errorf("disk %d has %d bytes on %s, want it on %s: %v", i, len(got), host.StorageOf(made[i]), want, err)
		}
	}
	if checkAbsent(m.folders[1]) != nil {
		t.Error("the work directory remains")
	}
	if m.setFolders(host, "g") == nil {
		t.Error("a second import would replace the disks")
	}
}
