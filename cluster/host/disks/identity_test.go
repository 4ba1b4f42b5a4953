package disks

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/volume"
)

// rollBack gives the rig's disk an earlier generation, and returns a function that undoes this.
func (r storageRig) rollBack() (undo func()) {
	v, _ := volume.Of(r.path)
	stamp := v.Path() + volume.GenerationSuffix
	r.must(Stamp(r.cfg, "cluster", r.a))
	old, err := os.ReadFile(stamp)
	r.must(err, volume.Restamp(r.path), os.Rename(stamp, stamp+".away"), os.WriteFile(stamp, old, 0o600))
	return func() { r.must(os.Rename(stamp+".away", stamp)) }
}

func TestARolledBackCopyIsOutdatedUntilTheRightOneReturns(t *testing.T) {
	r := newStorageRig(t, "bulk")
	current := Read(r.cfg, r.a)
	undo := r.rollBack()
	if d := Read(r.cfg, r.a); d.State != "outdated" || d.Term != 0 || !d.Lost || !strings.Contains(d.Missing, "not the copy") {
		t.Errorf("%+v", d)
	}
	if _, err := NewMove(r.cfg, r.a, 0, "fast"); !errors.Is(err, volume.ErrMismatch) {
		t.Errorf("a move: %v", err)
	}
	r.a.Spec.Disks = append(r.a.Spec.Disks, raftstate.DiskSpec{SizeBytes: 512})
	second := Path(filepath.Dir(r.path), r.a.Spec, 1)
	r.must(os.WriteFile(second, make([]byte, 512), 0o600), diskstate.Write(second, diskstate.Marker{State: diskstate.Current, Term: 4}))
	if d := Read(r.cfg, r.a); d.State != "inconsistent" {
		t.Errorf("beside a disk on other storage: %+v", d)
	}
	r.a.Spec.Disks[1].Storage = "bulk"
	r.must(os.Remove(second), Allocate(r.cfg, r.a), os.Truncate(second, 512))
	if d := Read(r.cfg, r.a); d.State != "outdated" {
		t.Errorf("beside an idle disk on the same storage: %+v", d)
	}
	if undo(); Read(r.cfg, r.a) != current {
		t.Errorf("%+v, want %+v", Read(r.cfg, r.a), current)
	}
	r.must(diskstate.Write(r.path, diskstate.Marker{State: diskstate.Outdated, Term: 4, Replaced: true}))
	if d := Read(r.cfg, r.a); d != (reconcile.Disk{State: "outdated", Lost: true}) {
		t.Errorf("after a process has opened the other file: %+v", d)
	}
}

func TestReuse(t *testing.T) {
	for name, c := range map[string]struct {
		cluster string
		change  func(*raftstate.Assignment)
		reused  bool
	}{
		"the same guest":  {"cluster", func(*raftstate.Assignment) {}, true},
		"another cluster": {"rebuilt", func(*raftstate.Assignment) {}, false},
		"the same name":   {"cluster", func(a *raftstate.Assignment) { a.Created++ }, false},
		"another size":    {"cluster", func(a *raftstate.Assignment) { a.Spec.Disks[0].SizeBytes *= 2 }, false},
		"a disk that grew": {"cluster", func(a *raftstate.Assignment) {
			a.Spec.Disks[0].SizeBytes, a.Spec.Disks[0].Grown = 2*sparseBytes, []uint64{sparseBytes}
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newStorageRig(t, "bulk")
			old, _ := volume.Of(r.path)
			r.must(Stamp(r.cfg, "cluster", r.a), os.RemoveAll(r.cfg.GuestsDir()))
			c.change(&r.a)
			r.must(Prepare(r.cfg, r.a))
			reused, err := Reuse(r.cfg, c.cluster, r.a)
			r.must(err, Allocate(r.cfg, r.a))
			now, _ := volume.Of(r.path)
			if (now == old) != c.reused || (reused != nil) != c.reused {
				t.Fatalf("%v was %v; reused %v", now, old, reused)
			}
			if d := Read(r.cfg, r.a); c.reused && d != (reconcile.Disk{State: "inconsistent"}) {
				t.Errorf("%+v", d)
			}
		})
	}
}
