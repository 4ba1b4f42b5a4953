package store

import (
	"os"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
)

func TestDiskGrowsInUse(t *testing.T) {
	cfg := config(t.TempDir())
	s := open(t, cfg)
	if err := s.BeginResync(5); err != nil {
		t.Fatal(err)
	}
	commit(t, s, 1, false, 0, "before")
	const larger, at = 3 * diskBytes, 2*diskBytes + 100
	beyond := []checkpoint.DiskWrite{{Offset: at, Data: []byte("after")}}
	if _, err := s.Reserve(beyond, false); err == nil {
		t.Fatal("a write behind the disk's end is taken")
	}
	if _, err := s.Marker(); err != nil { // waits for the worker
		t.Fatal(err)
	}
	pass := s.Disks()[0].tracker.NewPass(s.Disks()[0], false) // as a backup does
	if !s.Growable() {
		t.Fatal("a file can't grow")
	}
	for i, want := range []bool{true, false} {
		if grown, err := s.Grow([]uint64{larger}); err != nil || grown != want {
			t.Fatalf("%d: has grown %v, %v", i, grown, err)
		}
	}
	commit(t, s, 2, false, at, "after")
	if _, err := s.Marker(); err != nil { // waits for the worker
		t.Fatal(err)
	}
	if all := slices.Collect(pass.Written().All()); len(all) != 0 {
		t.Errorf("a backup of the smaller disk is notified of %v", all)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(cfg.Disks[0].Path)
	if err != nil || len(got) != larger || string(got[at:at+5]) != "after" || string(got[:6]) != "before" {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	cfg.Disks[0].Size = larger
	open(t, cfg)
}

// A host that comes back after its disk has grown needs no whole comparison: its record has survived.
func TestGrownDiskKeepsItsRecord(t *testing.T) {
	cfg := config(t.TempDir())
	s := open(t, cfg)
	id := checkpoint.BaseID{1}
	if !s.TakeBase(id) {
		t.Fatal("no base")
	}
	if _, err := s.Grow([]uint64{3 * diskBytes}); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Disks[0].Size = 3 * diskBytes
	if s = open(t, cfg); s.Base() != id {
		_, why := s.record.Base()
		t.Errorf("the base is gone: %s", why)
	}
}
