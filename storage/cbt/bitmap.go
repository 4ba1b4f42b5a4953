package cbt

import (
	"iter"
	"maps"
	"math/bits"
	"slices"
)

const (
	// BlockBytes is the unit of tracking.
	BlockBytes = 64 << 10
	// SegmentBlocks is how many blocks are handled together. It matches a table of a backup image.
	SegmentBlocks = 8192
	// SegmentBytes is 512 MiB.
	SegmentBytes = SegmentBlocks * BlockBytes
)

// Blocks returns the blocks [first, end) that a byte range touches.
func Blocks(offset, n int64) (first, end int64) {
	if n <= 0 {
		return 0, 0
	}
	return offset / BlockBytes, (offset + n + BlockBytes - 1) / BlockBytes
}

// Bitmap is a set of blocks. It takes 1 KiB for each segment in use, whatever the size of the disk.
// The zero value is empty. It is not safe for concurrent use.
type Bitmap struct {
	segments map[int64]*[SegmentBlocks / 64]uint64
	count    int64
}

// segment returns the words of a segment, which it creates if necessary.
func (m *Bitmap) segment(n int64) *[SegmentBlocks / 64]uint64 {
	words := m.segments[n]
	if words == nil {
		if words = new([SegmentBlocks / 64]uint64); m.segments == nil {
			m.segments = map[int64]*[SegmentBlocks / 64]uint64{}
		}
		m.segments[n] = words
	}
	return words
}

// Union adds the blocks of another set.
func (m *Bitmap) Union(other *Bitmap) {
	for n, more := range other.segments {
		words := m.segment(n)
		for i, word := range more {
			m.count += int64(bits.OnesCount64(word &^ words[i]))
			words[i] |= word
		}
	}
}

// addCommon adds the blocks that are in both a and b.
func (m *Bitmap) addCommon(a, b *Bitmap) {
	for n, words := range a.segments {
		if other := b.segments[n]; other != nil {
			into := m.segment(n)
			for i, word := range words {
				m.count += int64(bits.OnesCount64(word & other[i] &^ into[i]))
				into[i] |= word & other[i]
			}
		}
	}
}

// Add adds the blocks [first, end).
func (m *Bitmap) Add(first, end int64) {
	for first < end {
		words := m.segment(first / SegmentBlocks)
		n := min(64-first%64, end-first)
		word, mask := &words[first%SegmentBlocks/64], ^uint64(0)>>(64-n)<<(first%64)
		m.count += int64(bits.OnesCount64(mask &^ *word))
		*word |= mask
		first += n
	}
}

// Has reports whether the set contains a block.
func (m *Bitmap) Has(block int64) bool {
	words := m.segments[block/SegmentBlocks]
	return words != nil && words[block%SegmentBlocks/64]&(1<<(block%64)) != 0
}

// Remove removes a block, and reports whether it was there.
func (m *Bitmap) Remove(block int64) bool {
	if !m.Has(block) {
		return false
	}
	m.segments[block/SegmentBlocks][block%SegmentBlocks/64] &^= 1 << (block % 64)
	m.count--
	return true
}

// Count returns the number of blocks.
func (m *Bitmap) Count() int64 { return m.count }

// Segments returns, in ascending order, the segments that contain or have contained a block.
func (m *Bitmap) Segments() []int64 { return slices.Sorted(maps.Keys(m.segments)) }

// seek returns the first block in [from, end) that is present, or absent; end if there is none.
func (m *Bitmap) seek(from, end int64, present bool) int64 {
	for from < end {
		words := m.segments[from/SegmentBlocks]
		if words == nil {
			if !present {
				return from
			}
			from += SegmentBlocks - from%SegmentBlocks
			continue
		}
		word := words[from%SegmentBlocks/64]
		if !present {
			word = ^word
		}
		if word >>= from % 64; word != 0 {
			return min(from+int64(bits.TrailingZeros64(word)), end)
		}
		from += 64 - from%64
	}
	return end
}

// Within yields the blocks in [first, end) in ascending order.
func (m *Bitmap) Within(first, end int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for block := m.seek(first, end, true); block < end && yield(block); {
			block = m.seek(block+1, end, true)
		}
	}
}

// Gaps yields the ranges within [from, until) that contain no block, in ascending order.
func (m *Bitmap) Gaps(from, until int64) iter.Seq2[int64, int64] {
	return func(yield func(first, end int64) bool) {
		for end := from; ; {
			first := m.seek(end, until, false)
			if end = m.seek(first, until, true); first == until || !yield(first, end) {
				return
			}
		}
	}
}

// All yields the blocks in ascending order.
func (m *Bitmap) All() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for _, segment := range m.Segments() {
			for block := range m.Within(segment*SegmentBlocks, (segment+1)*SegmentBlocks) {
				if !yield(block) {
					return
				}
			}
		}
	}
}

// Runs yields the ranges [first, end) of adjacent blocks in ascending order, each of at most limit blocks.
func (m *Bitmap) Runs(limit int64) iter.Seq2[int64, int64] {
	return func(yield func(first, end int64) bool) {
		var first, end int64
		for block := range m.All() {
			if block != end || end-first == limit {
				if end > first && !yield(first, end) {
					return
				}
				first = block
			}
			end = block + 1
		}
		if end > first {
			yield(first, end)
		}
	}
}
