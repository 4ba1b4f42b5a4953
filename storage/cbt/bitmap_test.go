package cbt

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestBitmapMatchesASet(t *testing.T) {
	const limit = 5 * SegmentBlocks
	for seed := range uint64(20) {
		r, want := rand.New(rand.NewPCG(seed, 0)), map[int64]bool{}
		var m Bitmap
		for range 12 {
			first := r.Int64N(3)*2*SegmentBlocks + r.Int64N(200) + r.Int64N(2)*(SegmentBlocks-300)
			end := min(first+r.Int64N(300), limit)
			var more Bitmap
			more.Add(first, end)
			m.Union(&more)
			for block := first; block < end; block++ {
				want[block] = true
			}
			if m.Remove(first+70) != want[first+70] {
				t.Fatalf("seed %d: Remove(%d)", seed, first+70)
			}
			delete(want, first+70)
		}
		if !slices.Equal(slices.Collect(m.All()), slices.Sorted(maps.Keys(want))) || m.Count() != int64(len(want)) {
			t.Fatalf("seed %d: %d blocks, want %d", seed, m.Count(), len(want))
		}
		var all Bitmap
		var total int64
		for first, end := range m.Runs(7) {
			all.Add(first, end)
			total += min(end-first, 7)
		}
		for first, end := range m.Gaps(0, limit) {
			all.Add(first, end)
			total += end - first
		}
		if total != limit || all.Count() != limit {
			t.Fatalf("seed %d: runs and gaps have %d blocks, %d of them distinct", seed, total, all.Count())
		}
	}
}
