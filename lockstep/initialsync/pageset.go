package initialsync

import "math/bits"

// pageSet is a bitmap of memory pages. left is the number of set bits.
type pageSet struct {
	words []uint64
	left  int
}

func (s *pageSet) fill(pages int) {
	s.words = make([]uint64, (pages+63)/64)
	for i := range s.words {
		s.words[i] = ^uint64(0)
	}
	if rest := pages % 64; rest != 0 {
		s.words[len(s.words)-1] = 1<<rest - 1
	}
	s.left = pages
}

func (s *pageSet) add(page int) {
	if w := &s.words[page/64]; *w&(1<<(page%64)) == 0 {
		*w |= 1 << (page % 64)
		s.left++
	}
}

func (s *pageSet) remove(page int) {
	if w := &s.words[page/64]; *w&(1<<(page%64)) != 0 {
		*w &^= 1 << (page % 64)
		s.left--
	}
}

// next returns the first page in the set at or after from, or -1.
func (s *pageSet) next(from int) int {
	if from >= len(s.words)*64 {
		return -1
	}
	w := s.words[from/64] &^ (1<<(from%64) - 1)
	for i := from / 64; ; w = s.words[i] {
		if w != 0 {
			return i*64 + bits.TrailingZeros64(w)
		}
		if i++; i == len(s.words) {
			return -1
		}
	}
}
