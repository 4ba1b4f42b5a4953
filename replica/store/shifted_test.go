package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/journal"
)

func allWrites(e journal.Epoch) []checkpoint.DiskWrite { return e.Writes }

// threeDiskReplica is in term 5, and its disks of equal size hold "old0", "old1" and "old2".
func threeDiskReplica(t *testing.T) *resyncRig {
	r := &resyncRig{t: t, dir: t.TempDir()}
	r.cfg = config(r.dir)
	r.cfg.CopyPrevious, r.cfg.ShiftsKnown = true, true
	r.cfg.Disks = append(r.cfg.Disks, r.disk("disk1.raw"), r.disk("disk2.raw"))
	r.Store = open(t, r.cfg)
	must(t, r.BeginResync(5))
	r.write(false, put(0, 0, "old0"), put(1, 0, "old1"), put(2, 0, "old2"))
	return r
}

func (r *resyncRig) disk(name string) DiskConfig {
	return DiskConfig{Path: filepath.Join(r.dir, name), Size: diskBytes}
}

// reopenWithoutDisk1 opens the store of a guest that has lost disk 1 and got a new one in term 6.
func (r *resyncRig) reopenWithoutDisk1() {
	moved, added := r.disk("disk2.raw"), r.disk("disk3.raw")
	moved.Shifted, added.Since = []raftstate.Term{6}, 6
	r.cfg.Disks = []DiskConfig{r.cfg.Disks[0], moved, added}
	r.Store = open(r.t, r.cfg)
}

func (r *resyncRig) expect(state diskstate.State, content ...string) {
	r.t.Helper()
	for i, want := range content {
		if b, err := os.ReadFile(r.cfg.Disks[i].Path); err != nil || string(bytes.Trim(b, "\x00")) != want {
			r.t.Errorf("disk %d has %q, want %q: %v", i, bytes.Trim(b, "\x00"), want, err)
		}
	}
	if m, _ := r.Marker(); m.State != state {
		r.t.Errorf("the disks are %s, want %s", m.State, state)
	}
}

// loseWrites ends the store as a power cut can: the journal has the writes, and the disks do not.
func (r *resyncRig) loseWrites() {
	r.w.fail(journal.ErrFull)
	_ = r.Close()
	for _, d := range r.cfg.Disks {
		must(r.t, os.WriteFile(d.Path, make([]byte, diskBytes), 0o600))
	}
}

func TestJournalFollowsRenumberedDisks(t *testing.T) {
	r := threeDiskReplica(t)
	r.write(false, put(0, 0, "new0"), put(1, 0, "new1"), put(2, 0, "new2"))
	r.loseWrites()
	r.reopenWithoutDisk1()
	r.expect(diskstate.Outdated, "new0", "new2", "")

	// Later epochs have the new indexes.
	must(t, r.BeginResync(7))
	r.write(false)
	reserved, err := r.Reserve([]checkpoint.DiskWrite{put(1, 0, "two"), put(2, 0, "three")}, false)
	must(t, err)
	r.Commit(reserved, 7, 2, false)
	must(t, r.Applied()())
	r.loseWrites()
	r.Store = open(t, r.cfg)
	r.expect(diskstate.Outdated, "", "two", "three")
}

func TestUndoLogFollowsRenumberedDisks(t *testing.T) {
	r := threeDiskReplica(t)
	must(t, r.BeginResync(5))
	r.write(true, put(0, 0, "new0"), put(1, 0, "new1"), put(2, 0, "new2"))
	must(t, r.Close())
	r.reopenWithoutDisk1()
	r.expect(diskstate.Outdated, "old0", "old2", "")

	must(t, r.BeginResync(7))
	r.write(true, put(1, 0, "next"), put(2, 0, "next"))
	r.restart(func() {})
	r.expect(diskstate.Inconsistent, "old0", "next", "next")
}

func TestChecksumsSurviveACrashAndARemoval(t *testing.T) {
	const blocks = 20
	for name, c := range map[string]struct {
		meanwhile func(*tracked)
		reads     int64
	}{
		"untouched":     {func(*tracked) {}, 1},
		"repaired then": {func(x *tracked) { x.tamperAfter(x.noteExit()) }, blocks + 1},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTracked(t, blocks)
			x.reads(blocks)
			kept := x.cfg.Disks[0]
			removed, added := kept, kept
			removed.Path, added.Path = kept.Path+".removed", kept.Path+".added"
			x.restart(func() { x.cfg.Disks = []DiskConfig{removed, kept} })
			if !x.s.TakeBase(checkpoint.BaseID{1}) {
				t.Fatal("no base")
			}
			_, err := x.s.Disks()[1].WriteAt([]byte("late"), 1<<40)
			x.must(err)
			x.kill()
			c.meanwhile(x)
			x.cfg.Disks = []DiskConfig{kept, added}
			x.s = open(t, x.cfg)
			x.restart(func() { x.cfg.Disks = x.cfg.Disks[:1] })
			x.reads(c.reads)
		})
	}
}

// tamperAfter changes the last disk of a killed store, later than its exit. Timestamps may be coarse.
func (x *tracked) tamperAfter(exit time.Time) {
	path := x.cfg.Disks[len(x.cfg.Disks)-1].Path
	for st := new(unix.Stat_t); !time.Unix(st.Ctim.Unix()).After(exit); x.must(unix.Stat(path, st)) {
		x.tamper(path, 7)
	}
}
