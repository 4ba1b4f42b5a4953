package memory

import "math/bits"

// Holes returns the subset of pages, the bits of one bitmap word, that is not backed by host memory. Those pages are
// zero, and the call does not populate them.
func (r *RAM) Holes(word int, pages uint64) (holes uint64) {
	for from := word * 64; pages != 0 && from < (word+1)*64; {
		from = word*64 + bits.TrailingZeros64(pages)
		start, end, err := r.Populated(from, (word+1)*64-from)
		if err != nil {
			return holes
		}
		for ; pages != 0 && from < min(end, (word+1)*64); from++ {
			bit := pages & (1 << (from % 64))
			if pages &^= bit; from < start {
				holes |= bit
			}
		}
	}
	return holes
}

// DiscardPages is Discard by page index.
func (r *RAM) DiscardPages(first, n int) error {
	if first < 0 || n < 0 || n > r.Pages()-first {
		return ErrRange
	}
	return r.discard(uint64(first)*PageSize, uint64(n)*PageSize)
}
