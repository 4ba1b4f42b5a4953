package writeintent

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

// A disk that grows keeps its record, in which all that is new counts as written. The disks behind it keep theirs.
func TestGrow(t *testing.T) {
	b := newBed(t, 3*RegionBytes-512, 100*RegionBytes)
	b.begin(baseA)
	b.mark(0, 0, 512)
	b.mark(1, 99*RegionBytes, 512)
	if !b.Begin(baseB) {
		t.Fatal("no new base")
	}
	b.mark(1, 50*RegionBytes, 512)

	b.cfg.Sizes, b.cfg.Identity = []int64{70 * 64 * RegionBytes, 100 * RegionBytes}, [16]byte{1}
	if err := b.Grow(b.cfg.Sizes, b.cfg.Identity); err != nil {
		t.Fatal(err)
	}
	isNew := func(more ...int64) []int64 {
		for r := int64(2); r < 70*64; r++ {
			more = append(more, r)
		}
		return more
	}
	check := func() {
		t.Helper()
		b.want(baseA, 0, isNew(0)...)
		b.want(baseA, 1, 50, 99)
	}
	check()
	b.f.lose(rand.New(rand.NewPCG(1, 1)))
	b.open()
	check()

	b.begin(baseB)
	b.want(baseB, 0)
	b.mark(0, 65*64*RegionBytes, 512)
	b.want(baseB, 0, 65*64)
}

// What was begun before a disk grows goes on: the peer may have adopted the new base already.
func TestGrowKeepsTheNextBase(t *testing.T) {
	b := newBed(t, RegionBytes)
	b.begin(baseA)
	if !b.Begin(baseB) {
		t.Fatal("no new base")
	}
	if err := b.Grow([]int64{3 * RegionBytes}, [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(baseB); err != nil {
		t.Fatal(err)
	}
	b.cfg.Sizes = []int64{3 * RegionBytes}
	b.want(baseB, 0, 1, 2)
}

// Wherever the power goes, or the disk fails, the record has all that was written or no base.
func TestGrowIsInterrupted(t *testing.T) {
	whole := 0
	for step := range 12 {
		b := newBed(t, RegionBytes, RegionBytes)
		b.begin(baseA)
		b.mark(1, 0, 512)
		left := step
		b.f.fail = func() error {
			if left--; left < 0 {
				return syscall.EIO
			}
			return nil
		}
		larger := b.cfg
		larger.Sizes, larger.Identity = []int64{1000 * 64 * RegionBytes, RegionBytes}, [16]byte{1}
		err := b.Grow(larger.Sizes, larger.Identity)
		b.f.fail = nil
		b.f.lose(rand.New(rand.NewPCG(uint64(step), 1)))
		if b.cfg = larger; err != nil {
			b.cfg.Sizes, b.cfg.Identity = []int64{RegionBytes, RegionBytes}, [16]byte{}
		}
		b.open()
		if b.Since(baseA).Base.IsZero() {
			continue
		}
		whole++
		b.want(baseA, 1, 0)
	}
	if whole == 0 || whole == 12 {
		t.Errorf("the record has its base after %d of 12 interruptions: nothing is tried", whole)
	}
}

// A write does not wait while Grow rewrites the bitmap, and is in the file afterwards.
func TestMarkWhileGrowing(t *testing.T) {
	b := newBed(t, 8*RegionBytes, 8*RegionBytes)
	b.begin(baseA)
	b.f.fail = func() error {
		if b.moving {
			b.mark(1, 3*RegionBytes, 1)
		}
		return nil
	}
	b.cfg.Sizes = []int64{1 << 40, 8 * RegionBytes}
	if err := b.Grow(b.cfg.Sizes, b.cfg.Identity); err != nil {
		t.Fatal(err)
	}
	b.f.lose(rand.New(rand.NewPCG(1, 1)))
	b.open()
	b.want(baseA, 1, 3)
}

// A write to a region that is marked already waits for none of Grow's I/O.
func TestMarkedRegionsDoNotWaitForGrow(t *testing.T) {
	b := newBed(t, 1<<40, 8*RegionBytes)
	b.begin(baseA)
	b.mark(1, 3*RegionBytes, 1)
	calls := 0
	b.f.fail = func() error {
		if calls++; !b.layoutMu.TryRLock() {
			t.Errorf("file operation %d blocks all writes", calls)
			return nil
		}
		b.layoutMu.RUnlock()
		if bit := b.first[1]*64 + 3; !b.isHot(bitRange{from: bit, to: bit}) {
			t.Errorf("file operation %d blocks a write to a marked region", calls)
		}
		return nil
	}
	if err := b.Grow([]int64{4 << 40, 8 * RegionBytes}, b.cfg.Identity); err != nil || calls == 0 {
		t.Fatalf("%d file operations: %v", calls, err)
	}
}

// Regions are marked in every phase of Grow, and a loss of power afterwards forgets none.
func TestConcurrentMarksSurviveGrow(t *testing.T) {
	const regions = 1 << 14
	b := newBed(t, 1<<40, regions*RegionBytes)
	b.Record = Open(&lockedFile{File: b.f}, b.cfg)
	b.begin(baseA)
	var grown atomic.Bool
	var marked []int64
	var guest sync.WaitGroup
	guest.Go(func() {
		for r := int64(1); r < regions && (r == 1 || !grown.Load()); r += 16 { // apart, so that none counts as sequential
			if err := b.Mark(1, r*RegionBytes, 1); err != nil {
				t.Error(err)
			}
			marked = append(marked, r)
		}
	})
	for size := int64(2); size <= 6; size++ {
		b.cfg.Sizes = []int64{size << 40, regions * RegionBytes}
		if err := b.Grow(b.cfg.Sizes, b.cfg.Identity); err != nil {
			t.Error(err)
		}
	}
	grown.Store(true)
	guest.Wait()
	b.f.lose(rand.New(rand.NewPCG(1, 1)))
	b.open()
	b.want(baseA, 1, marked...)
}

type lockedFile struct {
	File
	mu sync.Mutex
}

func (f *lockedFile) WriteAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.File.WriteAt(p, off)
}

func (f *lockedFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.File.Sync()
}

// The bitmaps move in place while disks grow, come and go. Each disk keeps exactly its regions.
func TestRandomGrowth(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		b := newBed(t, 4000*RegionBytes, 100*RegionBytes)
		b.begin(baseA)
		b.Begin(baseB)
		want := make([][]int64, 2)
		for range 30 {
			sizes := slices.Clone(b.cfg.Sizes)
			switch last := len(sizes) - 1; {
			case rng.IntN(4) == 0 && last > 0:
				sizes, want = sizes[:last], want[:last]
			case rng.IntN(4) == 0:
				sizes, want = append(sizes, 0), append(want, nil)
			}
			for disk := range sizes {
				had := sizes[disk] / RegionBytes
				if had == 0 || rng.IntN(3) == 0 {
					sizes[disk] += (1 + rng.Int64N(150)) * RegionBytes
				}
				for region := had; region < sizes[disk]/RegionBytes; region++ {
					want[disk] = append(want[disk], region)
				}
			}
			if b.cfg.Sizes = sizes; b.Grow(sizes, b.cfg.Identity) != nil {
				t.Fatalf("seed %d: Grow has failed", seed)
			}
			for disk := range sizes {
				b.want(baseA, disk, want[disk]...)
				b.want(baseB, disk, want[disk]...)
			}
		}
		b.f.lose(rng)
		b.open()
		for disk := range want {
			b.want(baseA, disk, want[disk]...)
		}
	}
}
