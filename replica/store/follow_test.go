package store

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// kill closes the store without closing the record or the checksums.
func (x *tracked) kill() {
	x.s.w.fail(errors.New("killed"))
	_ = x.s.Close()
}

// editAfter changes the disk as an administrator would, later than a time.
func (x *tracked) editAfter(t time.Time) {
	for edited := false; !edited; { // timestamps may be coarse
		x.rot()
		info, err := os.Stat(x.disk().Name())
		x.must(err)
		edited = info.ModTime().After(t)
	}
}

func (x *tracked) noteExit() time.Time {
	now := time.Now()
	x.must(cbt.RecordExit(filepath.Join(filepath.Dir(x.cfg.Journal), changesFile), now))
	return now
}

// wantEvidence checks that the checksums and the record of changes were both kept, or both dropped.
func (x *tracked) wantEvidence(kept bool) {
	x.Helper()
	base, why := x.s.record.Base()
	if _, known := x.disk().tracker.Checksum(1); known != kept || base.IsZero() == kept {
		x.Errorf("checksum known: %t, base %v (%s); want them kept: %t", known, base, why, kept)
	}
}

func newScrubbed(t *testing.T) *tracked {
	x := newTracked(t, 3)
	x.s.TakeBase(checkpoint.BaseID{1})
	x.s.Scrub(0, 0, pairBytes, nil)
	return x
}

func TestChecksumsFollowADiskThatGrewWhileStopped(t *testing.T) {
	for name, c := range map[string]struct {
		stop func(*tracked)
		kept bool
	}{
		"clean stop":     {func(x *tracked) { x.must(x.s.Close()) }, true},
		"crash":          {(*tracked).kill, true},
		"offline repair": {func(x *tracked) { x.must(x.s.Close()); x.editAfter(time.Now()) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			x := newScrubbed(t)
			c.stop(x)
			x.cfg.Disks[0].Size, x.cfg.Disks[0].Grown = 9<<40, []uint64{trackedBytes}
			for range 2 {
				x.s = open(t, x.cfg)
				if info, err := os.Stat(x.disk().Name()); err != nil || info.Size() != 9<<40 || x.disk().Size() != 9<<40 {
					t.Fatalf("%+v, %v", info, err)
				}
				x.wantEvidence(c.kept)
				x.kill()
			}
		})
	}
}

// The new size is the only change that this process makes to the disk.
func TestChecksumsFollowAnIdleDiskThatGrowsInUse(t *testing.T) {
	x := newScrubbed(t)
	x.restart(func() {})
	for probe, closed, later := t.TempDir()+"/probe", time.Now(), false; !later; { // timestamps may be coarse
		x.must(os.WriteFile(probe, []byte{1}, 0o600))
		info, err := os.Stat(probe)
		x.must(err)
		later = info.ModTime().After(closed)
	}
	_, err := x.s.Grow([]uint64{9 << 40})
	x.must(err)
	x.kill()
	x.cfg.Disks[0].Size = 9 << 40
	x.s = open(t, x.cfg)
	x.wantEvidence(true)
}

// A storage directory is copied to another drive, with the files' times.
func TestChecksumsFollowACopyOfTheFile(t *testing.T) {
	for name, c := range map[string]struct {
		copied, edited, timeKept, known bool
	}{
		"copy":                      {copied: true, timeKept: true, known: true},
		"repaired copy":             {copied: true, edited: true},
		"repair that resets a time": {edited: true, timeKept: true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newScrubbed(t)
			path, data := x.disk().Name(), x.data()
			x.restart(func() {
				info, err := os.Stat(path)
				if x.must(err); c.copied {
					x.must(errors.Join(os.WriteFile(path+".new", data, 0o600), os.Truncate(path+".new", trackedBytes), os.Rename(path+".new", path)))
				}
				if c.edited {
					x.editAfter(time.Now())
				}
				if c.timeKept {
					x.must(os.Chtimes(path, time.Time{}, info.ModTime()))
				}
			})
			if _, known := x.disk().tracker.Checksum(1); known != c.known {
				t.Errorf("checksum known: %t", known)
			}
		})
	}
}

// The daemon restarts after the repair, and again finds no process.
func TestALaterExitDoesNotUndoAnOfflineRepair(t *testing.T) {
	x := newScrubbed(t)
	x.kill()
	x.editAfter(x.noteExit())
	x.noteExit()
	x.s = open(t, x.cfg)
	x.wantEvidence(false)

	// The next process's writes are later than that note, and are no repair.
	x.s.TakeBase(checkpoint.BaseID{2})
	x.s.Scrub(0, 0, pairBytes, nil)
	x.write(1<<40, 1)
	x.kill()
	x.noteExit()
	x.s = open(t, x.cfg)
	x.wantEvidence(true)
}

// A block is bad before the resync, with or without being listed. The rollback must not make it pass for good.
func TestRollBackRestoresChecksumsAndDamage(t *testing.T) {
	for _, listed := range []bool{false, true} {
		x := newScrubbed(t)
		x.cfg.CopyPrevious = true
		x.restart(func() {})
		x.must(x.s.MarkOutdated(1))
		if x.rot(); listed {
			x.s.Scrub(0, 0, pairBytes, nil)
		}
		a, err := x.s.BeginPreseed(2)
		x.must(errors.Join(err, a.Write(checkpoint.DiskWrite{Data: make([]byte, pairBytes)})))
		x.restart(func() {})
		x.must(x.s.RollBack(func(time.Time) error { return nil }))
		if x.restart(func() {}); !listed {
			x.s.Scrub(0, 0, pairBytes, nil)
		}
		if damage := x.disk().Damage(); len(damage) != 1 || !x.disk().Damaged(badAt, 1, cbt.Corrupt) {
			t.Errorf("listed before: %t, damage: %v", listed, damage)
		}
	}
}

// noopCloner is a Cloner that only reports success.
type noopCloner struct{}

func (noopCloner) Identify(int, uint64) error               { return nil }
func (noopCloner) Clone(_ int, _, end int64) (int64, error) { return end, nil }

func TestReflinkOfADamagedDiskIsSuspect(t *testing.T) {
	x, image := newScrubbed(t), &suspectImage{}
	x.rot()
	x.s.Scrub(0, 0, pairBytes, nil)
	if _, err := x.s.Backup(t.Context(), []Target{image}, BackupOptions{Cloner: noopCloner{}}); err != nil || !strings.Contains(image.suspect, "corrupt") {
		t.Errorf("%q, %v", image.suspect, err)
	}
}
