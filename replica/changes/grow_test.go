package changes

import (
	"math/rand/v2"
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

// What was begun before a disk grows goes on: the twin may have adopted the new base already.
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
