package memory

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

func newRAM(t testing.TB, size uint64) *RAM {
	t.Helper()
	r, err := New(size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func harvest(r *RAM) (dirty, zero []int) {
	d, z := r.TakeDirty()
	return slices.Collect(d.Pages()), slices.Collect(z.Pages())
}

func TestDiscard(t *testing.T) {
	r := newRAM(t, 4<<20)
	full := bytes.Repeat([]byte{7}, 4*PageSize)
	if err := r.Write(10*PageSize, full); err != nil {
		t.Fatal(err)
	}
	if err := r.Discard(11*PageSize, 2*PageSize); err != nil {
		t.Fatal(err)
	}
	if err := r.Write(12*PageSize+5, []byte{1}); err != nil { // and written again
		t.Fatal(err)
	}
	dirty, zero := harvest(r)
	if !slices.Equal(dirty, []int{10, 11, 12, 13}) || !slices.Equal(zero, []int{11}) {
		t.Errorf("dirty %v, zero %v", dirty, zero)
	}
	if r.Page(11)[0] != 0 || r.Page(12)[0] != 0 || r.Page(12)[5] != 1 || r.Page(10)[0] != 7 || r.Page(13)[0] != 7 {
		t.Error("the pages do not hold what they should")
	}
	for _, bad := range [][2]uint64{{100, PageSize}, {PageSize, 100}, {4 << 20, PageSize}, {0, 5 << 20}} {
		if r.Discard(bad[0], bad[1]) == nil {
			t.Errorf("%d bytes at %#x could be discarded", bad[1], bad[0])
		}
	}
	// What one harvest reported is corrected by the next.
	d, z := NewPageSet(r.Pages()), NewPageSet(r.Pages())
	if err := r.Discard(20*PageSize, 2*PageSize); err != nil {
		t.Fatal(err)
	}
	r.HarvestDirty(d, z)
	if err := r.Write(20*PageSize, []byte{1}); err != nil {
		t.Fatal(err)
	}
	r.HarvestDirty(d, z)
	if got := slices.Collect(z.Pages()); !slices.Equal(got, []int{21}) {
		t.Errorf("zero after a later write: %v", got)
	}
}

func TestClear(t *testing.T) {
	r := newRAM(t, 8<<20)
	used := []int{0, 1, 5, 6, 7, 900, 1500, 2047}
	for _, p := range used {
		if err := r.Write(uint64(p)*PageSize, []byte{9}); err != nil {
			t.Fatal(err)
		}
	}
	// A page with a file of its own is not reached by punching holes into the RAM file.
	if err := r.Replace(1000, bytes.Repeat([]byte{3}, PageSize)); err != nil {
		t.Fatal(err)
	}
	harvest(r)
	for round := range 2 {
		var cleared []int
		steps := 0
		for from := 0; from < r.Pages(); steps++ {
			next, err := r.Clear(from, 3)
			if err != nil || next <= from {
				t.Fatalf("clear from %d: to %d, %v", from, next, err)
			}
			from = next
			_, zero := harvest(r)
			if len(zero) > 3 {
				t.Errorf("%d pages in one step", len(zero))
			}
			cleared = append(cleared, zero...)
		}
		want := append([]int{1000}, used...)
		slices.Sort(want)
		if round == 0 && (!slices.Equal(cleared, want) || steps < 3) {
			t.Errorf("cleared %v in %d steps, want %v", cleared, steps, want)
		}
		if round == 1 && !slices.Equal(cleared, []int{1000}) {
			t.Errorf("clearing empty memory cleared %v", cleared)
		}
	}
	for p := range r.Pages() {
		if !bytes.Equal(r.Page(p), make([]byte, PageSize)) {
			t.Fatalf("page %d is not zero", p)
		}
	}
}

// TestHolesAreRead: what lseek mistakes for a hole while the kernel moves its page is found by reading, since a test
// can't make the kernel move a page at the right time.
func TestHolesAreRead(t *testing.T) {
	r := newRAM(t, 8<<20)
	if got := r.firstUsed(0, r.Pages()); got != r.Pages() {
		t.Errorf("page %d of empty memory is used", got)
	}
	for _, p := range []int{0, 1, 63, 64, 700, r.Pages() - 1} {
		if err := r.Write(uint64(p+1)*PageSize-1, []byte{1}); err != nil {
			t.Fatal(err)
		}
		for _, from := range []int{0, p / 2, p} {
			if got := r.firstUsed(from, r.Pages()); got != p {
				t.Errorf("from page %d on, %d is the first that is used, want %d", from, got, p)
			}
			if got := r.firstUsed(from, p); got != p {
				t.Errorf("among the pages from %d up to %d, %d is used", from, p, got)
			}
		}
		if err := r.DiscardPages(p, 1); err != nil {
			t.Fatal(err)
		}
	}
	if start, _, err := r.Populated(0, r.Pages()); err != nil || start != r.Pages() {
		t.Errorf("reading holes has populated page %d (%v)", start, err)
	}
}

func TestPopulatedScansNoFurther(t *testing.T) {
	r := newRAM(t, 8<<20)
	for p := 100; p < 110; p++ {
		if err := r.Write(uint64(p)*PageSize, []byte{1}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ from, most, start, end int }{
		{0, 50, 50, 50}, {50, 50, 100, 100}, {50, 51, 100, 101}, {50, 80, 100, 110}, {105, 1, 105, 106}, {105, 9, 105, 110}, {110, 5, 115, 115},
		{110, 1 << 40, 2048, 2048}, {2048, 1, 2048, 2048},
	} {
		if start, end, err := r.Populated(c.from, c.most); err != nil || start != c.start || end != c.end {
			t.Errorf("from %d, at most %d: %d to %d (%v), want %d to %d", c.from, c.most, start, end, err, c.start, c.end)
		}
	}
}

func TestPopulatedFindsWholeRuns(t *testing.T) {
	for _, pages := range []int{1, 2, initialMincorePages, initialMincorePages + 1, initialMincorePages + 2, 3*initialMincorePages + 1, 3*initialMincorePages + 2, 1000} {
		r := newRAM(t, 8<<20)
		const first = 5
		for p := first; p < first+pages; p++ {
			r.Page(p)[0] = 1
		}
		r.Page(first + pages + 1)[0] = 1
		for _, most := range []int{pages, r.Pages()} {
			if start, end, err := r.Populated(first, most); err != nil || start != first || end != first+pages {
				t.Errorf("of %d pages from %d on: %d to %d (%v)", pages, first, start, end, err)
			}
		}
	}
}

// The cost of finding a short run does not grow with the memory that is scanned.
func BenchmarkShortRuns(b *testing.B) {
	for _, mib := range []int{8, 128} {
		b.Run(fmt.Sprintf("%d_MiB", mib), func(b *testing.B) {
			r := newRAM(b, uint64(mib)<<20)
			for p := 0; p < r.Pages(); p += 2 {
				r.Page(p)[0] = 1
			}
			for b.Loop() {
				if _, end, err := r.Populated(0, r.Pages()); err != nil || end != 1 {
					b.Fatal(end, err)
				}
			}
		})
	}
}

// What it takes to know of a page does not grow with the memory that is used after it.
func BenchmarkPopulated(b *testing.B) {
	for _, mib := range []int{8, 128} {
		b.Run(fmt.Sprintf("%d_MiB", mib), func(b *testing.B) {
			r := newRAM(b, uint64(mib)<<20)
			for p := range r.Pages() {
				r.Page(p)[0] = 1
			}
			for b.Loop() {
				if start, _, err := r.Populated(1, 1); err != nil || start != 1 {
					b.Fatal(start, err)
				}
			}
		})
	}
}
