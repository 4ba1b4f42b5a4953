package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/undolog"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// resyncRig is a replica in the middle of a resync. Its second disk has 20 TiB and a sector.
type resyncRig struct {
	*Store
	t    *testing.T
	cfg  Config
	dir  string
	lost error
}

const (
	hugeBytes = 20<<40 + 512
	border    = undolog.RegionBytes - 1
)

var lastWrite = time.Unix(1700000000, 0)

func put(disk uint8, offset int64, text string) checkpoint.DiskWrite {
	return checkpoint.DiskWrite{Disk: disk, Offset: offset, Data: []byte(text)}
}

func oldContent() []checkpoint.DiskWrite {
	return []checkpoint.DiskWrite{put(0, 0, "old"), put(1, border, "old"), put(1, 1<<40, "old"), put(1, hugeBytes-3, "old")}
}

func newResyncRig(t *testing.T, root string) *resyncRig {
	r := &resyncRig{t: t, dir: filepath.Join(root, "g")}
	t.Cleanup(func() {
		fs, err := os.Open(root)
		must(t, errors.Join(err, os.RemoveAll(r.dir), unix.Syncfs(int(fs.Fd())), fs.Close())) // Btrfs frees space at its next commit
	})
	r.cfg = config(r.dir)
	r.cfg.Disks = append(r.cfg.Disks, DiskConfig{Path: filepath.Join(r.dir, "disk1.raw"), Size: hugeBytes})
	r.cfg.OnPreviousLost = func(err error) { r.lost = err }
	r.Store = open(t, r.cfg)
	must(t, r.BeginResync(4))
	r.write(false, oldContent()...)
	r.TakeBase(checkpoint.BaseID{1})
	r.setTimes()
	must(t, r.BeginResync(5))
	r.write(true, put(0, 0, "new"), put(1, border, "new"), put(1, 1<<30, "new"))
	return r
}

func (r *resyncRig) setTimes() {
	for _, d := range r.cfg.Disks {
		must(r.t, os.Chtimes(d.Path, lastWrite, lastWrite))
	}
}

func (r *resyncRig) write(syncing bool, writes ...checkpoint.DiskWrite) {
	reserved, err := r.Reserve(writes, syncing)
	must(r.t, err)
	r.Commit(reserved, 5, 1, syncing)
	must(r.t, r.Applied()())
}

func (r *resyncRig) restart(meanwhile func()) {
	must(r.t, r.Close())
	meanwhile()
	r.Store = open(r.t, r.cfg)
}

func (r *resyncRig) rollBack(wantTime time.Time, want diskstate.State, content ...checkpoint.DiskWrite) {
	r.t.Helper()
	var to time.Time
	must(r.t, r.RollBack(func(t time.Time) error { to = t; return nil }))
	if m, _ := r.Marker(); !to.Equal(wantTime) || m.State != want {
		r.t.Errorf("%s as of %v, want %s as of %v; lost: %v", m.State, to, want, wantTime, r.lost)
	}
	for _, w := range content {
		got := make([]byte, len(w.Data))
		if _, err := r.Disks()[w.Disk].ReadAt(got, w.Offset); err != nil || !bytes.Equal(got, w.Data) {
			r.t.Errorf("disk %d has %q at %d, want %q: %v", w.Disk, got, w.Offset, w.Data, err)
		}
	}
	must(r.t, r.Close())
	if info, err := os.Stat(filepath.Join(r.dir, undolog.FileName)); err == nil && info.Size() > 0 {
		r.t.Error("the undo log was not freed")
	}
}

func (r *resyncRig) rollsBack(also ...checkpoint.DiskWrite) {
	r.rollBack(lastWrite, diskstate.Outdated, append(append(also, put(1, 1<<30, "\x00")), oldContent()...)...)
}

func (r *resyncRig) staysInconsistent() {
	r.rollBack(time.Time{}, diskstate.Inconsistent, put(1, border, "new"))
}

func TestPreviousCopy(t *testing.T) {
	for _, kind := range []string{"xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) { testPreviousCopy(t, loopdev.Mount(t, kind, 320<<20)) })
	}
	t.Run("no reflinks", func(t *testing.T) {
		newResyncRig(t, loopdev.Mount(t, "xfs", 320<<20, "-m", "reflink=0")).staysInconsistent()
	})
}

func testPreviousCopy(t *testing.T, root string) {
	for name, test := range map[string]func(*testing.T, *resyncRig){
		"interrupted again": func(t *testing.T, r *resyncRig) {
			r.restart(func() {})
			must(t, r.BeginResync(6))
			r.write(true, put(0, 0, "newer"), checkpoint.DiskWrite{Disk: 1, Zeros: hugeBytes, Unmap: true})
			r.restart(func() {})
			r.rollsBack()
		},
		"pre-seeded": func(t *testing.T, r *resyncRig) {
			r.restart(func() {})
			a, err := r.BeginPreseed(6)
			must(t, err)
			must(t, a.Write(put(1, 1<<40, "new")))
			r.rollsBack()
		},
		"grown, and a disk added": func(t *testing.T, r *resyncRig) {
			_, err := r.Grow([]uint64{8 * diskBytes})
			must(t, err)
			r.restart(func() {
				r.cfg.Disks[0].Size = 8 * diskBytes
				r.cfg.Disks = append(r.cfg.Disks, DiskConfig{Path: filepath.Join(r.dir, "disk2.raw"), Size: diskBytes})
			})
			must(t, r.BeginResync(6))
			r.write(true, put(0, diskBytes-1, "new"), put(2, 0, "new"))
			r.rollsBack(put(0, diskBytes-1, "\x00\x00"), put(2, 0, "\x00"))
		},
		"a disk added while the host was down": func(t *testing.T, r *resyncRig) {
			r.write(false, put(1, 1<<30, "\x00"))
			r.write(false, oldContent()...)
			r.restart(func() {
				r.setTimes()
				r.cfg.Disks = append(r.cfg.Disks, DiskConfig{Path: filepath.Join(r.dir, "disk2.raw"), Size: diskBytes})
			})
			must(t, r.MarkOutdated(6))
			must(t, r.BeginResync(6))
			r.rollsBack()
		},
		"grown before the resync": func(t *testing.T, r *resyncRig) {
			r.write(false, put(1, 1<<30, "\x00"))
			r.write(false, oldContent()...)
			r.restart(func() {
				r.setTimes()
				r.cfg.Disks[0].Size, r.cfg.Disks[0].Grown = 2*diskBytes, []uint64{diskBytes}
			})
			_, err := r.Grow([]uint64{8 * diskBytes})
			must(t, errors.Join(err, r.BeginResync(6)))
			r.rollsBack()
		},
		"another disk in the place of one": func(t *testing.T, r *resyncRig) {
			r.restart(func() {
				old, other := r.cfg.Disks[0].Path, filepath.Join(r.dir, "disk2.raw")
				must(t, errors.Join(os.Rename(old, other), os.Rename(old+diskstate.Suffix, other+diskstate.Suffix)))
				r.cfg.Disks[0].Path = other
			})
			r.staysInconsistent()
		},
		"after a partial base": func(t *testing.T, r *resyncRig) {
			r.Scope(nil).TakeBase(checkpoint.BaseID{2}, []int64{diskBytes, hugeBytes})
			r.rollsBack()
			if since := r.record.Since(checkpoint.BaseID{2}); !since.Has(0, 0) || !since.Has(1, 1) {
				t.Error("the next resync would skip what was rolled back")
			}
		},
		"completed": func(_ *testing.T, r *resyncRig) {
			r.write(false)
			r.rollBack(time.Time{}, diskstate.Outdated, put(0, 0, "new"))
		},
		"journal replayed": func(t *testing.T, r *resyncRig) {
			r.write(false, put(1, 1<<30, "\x00"))
			r.write(false, oldContent()...)
			r.w.fail(journal.ErrFull) // Close leaves the journal
			_ = r.Close()
			r.setTimes()
			r.Store = open(t, r.cfg)
			must(t, r.BeginResync(6))
			r.rollsBack()
		},
		"continued by an older release": func(t *testing.T, r *resyncRig) {
			r.restart(func() { must(t, diskstate.Write(r.cfg.Disks[0].Path, diskstate.Marker{State: diskstate.Inconsistent})) })
			must(t, r.BeginResync(6))
			r.staysInconsistent()
		},
		"a disk deleted": func(t *testing.T, r *resyncRig) {
			r.restart(func() { must(t, os.Remove(r.cfg.Disks[0].Path)) })
			r.staysInconsistent()
		},
		"little space, and no primary": func(_ *testing.T, r *resyncRig) {
			r.fillFileSystem()
			r.restart(func() {})
			r.rollsBack()
		},
		"little space": func(t *testing.T, r *resyncRig) {
			r.fillFileSystem()
			if r.write(true, put(1, 1<<40, "new")); !errors.Is(r.lost, errReserve) {
				t.Errorf("given up because of %v", r.lost)
			}
			r.restart(func() {})
			r.staysInconsistent()
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, newResyncRig(t, root)) })
	}
}

// fillFileSystem uses half of the reserve. It works in steps, because Btrfs only estimates its free space.
func (r *resyncRig) fillFileSystem() {
	f, err := os.Create(filepath.Join(r.dir, "filler"))
	must(r.t, err)
	defer f.Close()
	for size := int64(0); ; {
		must(r.t, unix.Syncfs(int(f.Fd())))
		free, total, err := r.w.previous.log.Space(0)
		must(r.t, err)
		if free <= space.Reserve(total)*3/4 {
			return
		}
		more := int64(free - space.Reserve(total)/2)
		must(r.t, unix.Fallocate(int(f.Fd()), 0, size, more))
		size += more
	}
}
