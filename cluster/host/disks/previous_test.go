package disks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/undolog"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func TestPreviousCopyIsReadAsItIsWritten(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) { a.Created, a.Spec.Disks = 7, []raftstate.DiskSpec{{SizeBytes: 4096}} })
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
	if err := diskstate.Write(path, diskstate.Marker{State: diskstate.Inconsistent}); err != nil || Read(cfg, a).Previous != 0 {
		t.Errorf("the log of another resync counts, or %v", err)
	}
}

// The storage has reflinks, and the state directory is on another file system.
func TestPreviousCopyOnNamedStorage(t *testing.T) {
	for _, kind := range []string{"xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) { testPreviousCopyOn(t, loopdev.Mount(t, kind, 320<<20)) })
	}
}

func testPreviousCopyOn(t *testing.T, root string) {
	for name, c := range map[string]struct {
		meanwhile func(storageRig)
		kept      bool
	}{
		"kept":            {func(storageRig) {}, true},
		"moved":           {func(r storageRig) { r.moveTo("fast") }, true},
		"moved and back":  {func(r storageRig) { r.moveTo("default"); r.moveTo("reflinks") }, true},
		"move given up":   {func(r storageRig) { r.must(r.copyTo("default").Clean()) }, true},
		"part is missing": {func(r storageRig) { r.must(os.Remove(undolog.PartPath(r.path))) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newStorageRig(t, "")
			r.cfg.Storage["reflinks"] = root
			r.moveTo("reflinks")
			s := r.openStore()
			preseeded, err := s.BeginPreseed(5)
			r.must(err)
			r.must(preseeded.Write(checkpoint.DiskWrite{Offset: dataAt, Data: []byte("torn")}), s.Close())
			if info, err := os.Stat(filepath.Join(filepath.Dir(r.path), undolog.FileName)); err != nil || space.Allocated(info) > 64<<10 {
				t.Errorf("the log in the state directory: %+v, %v", info, err)
			}
			c.meanwhile(r)

			want := reconcile.Disk{State: "inconsistent", Term: 4}
			if c.kept {
				want.Previous = 1e9
			}
			if got := Read(r.cfg, r.a); got != want {
				t.Errorf("%+v, want %+v", got, want)
			}
			s = r.openStore()
			r.must(s.RollBack(func(time.Time) error { return nil }))
			data := make([]byte, 4)
			if _, err := s.Disks()[0].ReadAt(data, dataAt); err != nil || (string(data) == "data") != c.kept {
				t.Errorf("the disk holds %q: %v", data, err)
			}
			r.must(s.Close(), volume.Remove(r.path))
			for _, dir := range r.cfg.Storage {
				if left, _ := filepath.Glob(dir + "/*/*/*"); left != nil {
					t.Errorf("%q outlive the disk", left)
				}
			}
		})
	}
}
