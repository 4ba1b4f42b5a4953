package memory

import (
	"iter"
	"math/bits"
	"sync/atomic"
)

// PageSet is a set of page indexes. It is a three-level bitmap in which each upper level marks the nonempty words of
// the level below, so the cost of iterating depends on the content, not on the size of memory.
type PageSet struct{ levels [3][]uint64 }

// NewPageSet returns an empty set for a RAM of the given number of pages. Its memory is prefaulted, so that adding to
// it causes no page faults.
func NewPageSet(pages int) *PageSet {
	s := &PageSet{}
	for l, n := 0, (pages+63)/64; l < len(s.levels); l, n = l+1, (n+63)/64 {
		s.levels[l] = make([]uint64, n)
		for i := range s.levels[l] {
			s.levels[l][i] = 0
		}
	}
	return s
}

// Words returns the number of 64-page words in the set, including empty ones.
func (s *PageSet) Words() int { return len(s.levels[0]) }

// Word returns the pages 64*i to 64*i+63 as bits.
func (s *PageSet) Word(i int) uint64 { return s.levels[0][i] }

// Has reports whether a page is in the set.
func (s *PageSet) Has(page int) bool { return s.levels[0][page/64]&(1<<(page%64)) != 0 }

// Add adds the given pages of word i.
func (s *PageSet) Add(i int, pages uint64) {
	if pages == 0 {
		return
	}
	if s.levels[0][i] == 0 {
		s.levels[1][i/64] |= 1 << (i % 64)
		s.levels[2][i/64/64] |= 1 << (i / 64 % 64)
	}
	s.levels[0][i] |= pages
}

// Remove removes the given pages of word i.
func (s *PageSet) Remove(i int, pages uint64) {
	if s.levels[0][i]&pages == 0 {
		return
	}
	if s.levels[0][i] &^= pages; s.levels[0][i] != 0 {
		return
	}
	if s.levels[1][i/64] &^= 1 << (i % 64); s.levels[1][i/64] == 0 {
		s.levels[2][i/64/64] &^= 1 << (i / 64 % 64)
	}
}

// Clear empties the words [from, to).
func (s *PageSet) Clear(from, to int) {
	for i := s.Next(from); i < min(to, s.Words()); i = s.Next(i + 1) {
		s.Remove(i, ^uint64(0))
	}
}

// Next returns the first nonempty word at or after i, or Words() if there is none.
func (s *PageSet) Next(i int) int {
	if i >= len(s.levels[0]) || s.levels[0][i] != 0 {
		return min(i, len(s.levels[0]))
	}
	for l := 1; l < len(s.levels); l++ {
		// Check the rest of this word one level up. If that is empty, go up another level.
		at := i / 64
		if w := s.levels[l][at] >> (i % 64) >> 1; w != 0 {
			return s.down(l, i+1+bits.TrailingZeros64(w))
		}
		i = at
	}
	for i++; i < len(s.levels[2]); i++ {
		if w := s.levels[2][i]; w != 0 {
			return s.down(2, i*64+bits.TrailingZeros64(w))
		}
	}
	return len(s.levels[0])
}

// down descends from word i of level l-1 to the first nonempty word of level 0.
func (s *PageSet) down(l, i int) int {
	for l--; l > 0; l-- {
		i = i*64 + bits.TrailingZeros64(s.levels[l][i])
	}
	return i
}

// Pages iterates over the set in ascending order.
func (s *PageSet) Pages() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := s.Next(0); i < s.Words(); i = s.Next(i + 1) {
			for w := s.Word(i); w != 0; w &= w - 1 {
				if !yield(i*64 + bits.TrailingZeros64(w)) {
					return
				}
			}
		}
	}
}

// atomicPageSet is a page set that any goroutine may add to while another drains it.
type atomicPageSet struct{ levels [3][]atomic.Uint64 }

func newAtomicPageSet(pages int) *atomicPageSet {
	m := &atomicPageSet{}
	for l, n := 0, (pages+63)/64; l < len(m.levels); l, n = l+1, (n+63)/64 {
		m.levels[l] = make([]atomic.Uint64, n)
	}
	return m
}

func (m *atomicPageSet) has(page int) bool { return m.levels[0][page/64].Load()&(1<<(page%64)) != 0 }

// add adds a page. The levels are set from the bottom up, so that a reader that starts at the top misses nothing:
// either it finds the page, or the upper bit is still to be set.
func (m *atomicPageSet) add(page int) {
	for l := range m.levels {
		at, bit := page/64, uint64(1)<<(page%64)
		if l > 0 && m.levels[l][at].Load()&bit != 0 {
			return
		}
		m.levels[l][at].Or(bit)
		page = at
	}
}

// words calls fn for each word that may be nonempty, in ascending order. If take is true, it first clears their bits in
// the upper levels, and fn must empty the words.
func (m *atomicPageSet) words(take bool, fn func(i int)) {
	get := func(w *atomic.Uint64) uint64 {
		if v := w.Load(); v == 0 || !take {
			return v
		}
		return w.Swap(0)
	}
	for top := range m.levels[2] {
		for t := get(&m.levels[2][top]); t != 0; t &= t - 1 {
			mid := top*64 + bits.TrailingZeros64(t)
			for w := get(&m.levels[1][mid]); w != 0; w &= w - 1 {
				fn(mid*64 + bits.TrailingZeros64(w))
			}
		}
	}
}
