package store

import (
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/cbt/cbttest"
)

// tracked is a sparse disk of 8 TiB and its backup chain.
type tracked struct {
	*testing.T
	cfg   Config
	s     *Store
	chain *cbttest.Image
	noise *rand.ChaCha8
}

const trackedBytes = 8<<40 + 512

func newTracked(t *testing.T, blocks int64) *tracked {
	x := &tracked{T: t, cfg: config(t.TempDir()), chain: &cbttest.Image{}, noise: rand.NewChaCha8([32]byte{})}
	x.cfg.Disks[0].Size = trackedBytes
	x.s = open(t, x.cfg)
	x.write(0, blocks*cbt.BlockBytes)
	return x
}

func (x *tracked) must(err error) {
	x.Helper()
	if err != nil {
		x.Fatal(err)
	}
}

func (x *tracked) disk() *Disk { return x.s.Disks()[0] }

func (x *tracked) write(offset, n int64) {
	data := make([]byte, n)
	x.noise.Read(data)
	if _, err := x.disk().WriteAt(data, offset); err != nil {
		x.Error(err)
	}
}

// restart closes and opens the store, and calls between in between.
func (x *tracked) restart(between func()) {
	x.must(x.s.Close())
	between()
	x.s = open(x.T, x.cfg)
}

// try continues the chain. If that succeeds, the chain must match the disk as of the end of o.Before.
func (x *tracked) try(o BackupOptions) (Scanned, error) {
	x.Helper()
	var want *cbttest.Image
	next, before := &cbttest.Image{Blocks: maps.Clone(x.chain.Blocks)}, o.Before
	o.Baseline, o.Before = next.Baseline, func() (err error) {
		if before != nil {
			x.must(before())
		}
		x.must(x.disk().Sync())
		want, err = cbttest.Of(x.disk())
		return err
	}
	scanned, err := x.s.Backup(x.Context(), []Target{next}, o)
	if err == nil {
		if x.chain = next; !next.Equal(want) {
			x.Fatal("the backup differs from the disk")
		}
	}
	return scanned, err
}

// reads makes a backup, which must read that many blocks, or up to an eighth more at the end of an extent.
func (x *tracked) reads(blocks int64) {
	x.Helper()
	scanned, err := x.try(BackupOptions{})
	if _, read := cbt.Blocks(0, scanned.ReadBytes); err != nil || read < blocks || read > blocks+blocks/8 || scanned.Mismatches != 0 {
		x.Fatalf("%+v, %v; want %d blocks", scanned, err, blocks)
	}
}

// tamper changes a byte behind the store's back.
func (x *tracked) tamper(path string, offset int64) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	x.must(err)
	defer f.Close()
	var b [1]byte
	_, err = f.ReadAt(b[:], offset)
	x.must(err)
	for before := cbt.StampOf(f, nil); cbt.StampOf(f, nil) == before; { // timestamps may be coarse
		_, err = f.WriteAt([]byte{^b[0]}, offset)
		x.must(err)
	}
}

func TestIncrementalBackupsReadWhatChanged(t *testing.T) {
	const blocks = 20
	for name, c := range map[string]struct {
		event func(*tracked)
		reads int64
	}{
		"nothing":          {func(*tracked) {}, 0},
		"scattered writes": {func(x *tracked) { x.write(cbt.BlockBytes-1, 2); x.write(1<<40, 1); x.write(trackedBytes-1, 1) }, 4},
		"clean restart":    {func(x *tracked) { x.write(0, 1); x.restart(func() {}); x.restart(func() {}) }, 1},
		"fstrim":           {func(x *tracked) { x.must(x.disk().Zero(100, 4<<40, true)) }, 1},
		"grown disk": {func(x *tracked) {
			_, err := x.s.Grow([]uint64{9 << 40})
			x.must(err)
			x.write(9<<40-1, 1)
		}, 1},
		"short last block grown during a backup": {func(x *tracked) {
			x.write(trackedBytes-1, 1)
			x.reads(1)
			_, err := x.s.Backup(x.Context(), []Target{&cbttest.Image{}}, BackupOptions{Before: func() error {
				_, err := x.s.Grow([]uint64{9 << 40})
				x.write(trackedBytes, 1)
				return err
			}})
			x.must(err)
		}, 1},
		"interrupted backup": {func(x *tracked) {
			x.write(0, 1)
			if _, err := x.try(BackupOptions{After: func() error { return context.Canceled }}); err == nil {
				x.Error("it was not interrupted")
			}
		}, 1},
		"another chain": {func(x *tracked) {
			x.write(0, 1)
			other := *x
			other.reads(1)
		}, 1},
		"writes as a replica, then failover": {func(x *tracked) {
			x.must(x.s.BeginJournal())
			commit(x.T, x.s, 1, false, 5, "mirrored")
			x.must(takeOver(x.s, 6, 1))
		}, 1},
		"disk changed while stopped": {func(x *tracked) { x.restart(func() { x.tamper(x.disk().Name(), 7) }) }, blocks},
		"damaged header":             {func(x *tracked) { x.restart(func() { x.tamper(x.disk().Name()+cbt.Suffix, 7) }) }, blocks},
		"write error": {func(x *tracked) {
			x.must(x.disk().Inject(ipc.DiskFault{Kind: ipc.DiskUnwritable, Seconds: 3600}))
			_, _ = x.disk().WriteAt([]byte("lost"), 0)
			x.disk().fault.Store(nil)
		}, blocks},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTracked(t, blocks)
			x.reads(blocks)
			c.event(x)
			x.reads(c.reads)
			x.reads(0)
		})
	}
}

func TestFullComparisonKeepsTheChecksum(t *testing.T) {
	x := newTracked(t, 4)
	x.reads(4)
	x.tamper(x.disk().Name(), 0)
	for age, want := range []Scanned{{}, {ReadBytes: 4 * cbt.BlockBytes, Mismatches: 1}} {
		if got, err := x.s.RefreshTracking(t.Context(), time.Now().Add(time.Duration(age)*cbt.CompareInterval)); err != nil || got != want {
			t.Fatalf("after %d intervals: %+v, %v", age, got, err)
		}
	}
	if got, err := x.s.Backup(t.Context(), []Target{x.chain}, BackupOptions{Baseline: x.chain.Baseline}); err != nil || got != (Scanned{}) {
		t.Errorf("an incremental backup has replaced the good block: %+v, %v", got, err)
	}
	x.chain = &cbttest.Image{}
	if got, err := x.try(BackupOptions{}); err != nil || got.Mismatches != 1 {
		t.Errorf("a full backup: %+v, %v", got, err)
	}
}

func TestPreallocatedDiskKeepsTheRecordsAcrossRestarts(t *testing.T) {
	x := &tracked{T: t, cfg: config(t.TempDir()), chain: &cbttest.Image{}, noise: rand.NewChaCha8([32]byte{})}
	x.cfg.Disks[0].Preallocated = true
	x.s = open(t, x.cfg)
	x.write(0, diskBytes)
	x.s.TakeBase(checkpoint.BaseID{1})
	x.reads(17)
	x.restart(func() {})
	if x.reads(0); x.s.Base().IsZero() {
		t.Error("the next resync would compare all disks")
	}
}

func TestBackupOfAGuestThatOverwritesEverything(t *testing.T) {
	const blocks = memorySlots + 20
	for name, c := range map[string]struct {
		reserve  uint64
		failover bool
		fails    string
	}{"finishes": {}, "no disk space": {reserve: math.MaxUint64, fails: "free up disk space"}, "failover": {failover: true, fails: "takes priority"}} {
		t.Run(name, func(t *testing.T) {
			x := newTracked(t, blocks)
			scanned, err := x.try(BackupOptions{
				ReserveBytes: c.reserve,
				Before:       func() error { return x.disk().Zero(1<<30, 1<<40, true) },
				After: func() error {
					if c.failover {
						x.s.promoting.Store(new(time.Now().Add(-2 * failoverGrace)))
					}
					x.write(0, 10*cbt.BlockBytes)
					return x.disk().Zero(5*cbt.BlockBytes, 1<<40, true)
				},
			})
			if (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) || scanned.ReadBytes > 2*blocks*cbt.BlockBytes {
				t.Fatalf("%+v, %v", scanned, err)
			}
			x.reads(5)
		})
	}
}

// Writes, discards, refreshes and new bases race with backups. The guest pauses only for the point in time.
func TestTrackingUnderConcurrentWrites(t *testing.T) {
	x := newTracked(t, 8)
	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer stop()
	var paused sync.Mutex
	others.Go(func() {
		for r := rand.New(rand.NewPCG(1, 2)); ctx.Err() == nil; time.Sleep(100 * time.Microsecond) { // the guest's write rate
			offset, n := r.Int64N(2)*(cbt.SegmentBytes-1<<20)+r.Int64N(2<<20), 1+r.Int64N(2*cbt.BlockBytes)
			paused.Lock()
			if r.IntN(3) > 0 {
				x.write(offset, n)
			} else if err := x.disk().Zero(offset, n, true); err != nil {
				t.Error(err)
			}
			paused.Unlock()
		}
	})
	others.Go(func() {
		for base := byte(0); ctx.Err() == nil; base++ {
			x.s.TakeBase(checkpoint.BaseID{1, base})
			if got, err := x.s.RefreshTracking(ctx, time.Now().Add(cbt.CompareInterval)); got.Mismatches > 0 || err != nil && !errors.Is(err, context.Canceled) {
				t.Errorf("%+v, %v", got, err)
			}
		}
	})
	for range 25 {
		got, err := x.try(BackupOptions{Before: func() error { paused.Lock(); return nil }, After: func() error { paused.Unlock(); return nil }})
		if err != nil || got.Mismatches > 0 {
			t.Fatalf("%+v, %v", got, err)
		}
	}
}
