package disks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/pact/pacttest"
	"github.com/pollux-ha/pollux/replica/mark"
	"github.com/pollux-ha/pollux/replica/store"
)

func TestPreviousCopyIsReadAsItIsWritten(t *testing.T) {
	cfg := hostConfig(t)
	a := pacttest.Guest(func(a *pact.Assignment) { a.Created, a.Spec.Disks = 7, []pact.DiskSpec{{SizeBytes: 4096}} })
	dir := cfg.GuestDir(a.Guest)
	path := filepath.Join(dir, "disk0.raw")
	s, err := store.Open(t.Context(), store.Config{Journal: Journal(dir), CopyPrevious: true, Disks: []store.DiskConfig{{Path: path, Size: 4096}}})
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err := errors.Join(err, Prepare(cfg, a), s.MarkOutdated(1), s.BeginResync(2), s.Close()); err != nil {
		t.Fatal(err)
	}
	if got := Read(cfg, a); got.State != "inconsistent" || got.Previous != info.ModTime().Unix() {
		t.Errorf("%+v, written at %v", got, info.ModTime())
	}
	if err := mark.Write(path, mark.Mark{State: mark.Inconsistent}); err != nil || Read(cfg, a).Previous != 0 {
		t.Errorf("the log of another resync counts, or %v", err)
	}
}
