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

// Add adds the blocks [first, end).
func (m *Bitmap) Add(first, end int64) {
	for first < end {
		words := m.segments[first/SegmentBlocks]
		if words == nil {
			if words = new([SegmentBlocks / 64]uint64); m.segments == nil {
				m.segments = map[int64]*[SegmentBlocks / 64]uint64{}
			}
			m.segments[first/SegmentBlocks] = words
		}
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

// All yields the blocks in ascending order.
func (m *Bitmap) All() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for _, segment := range m.Segments() {
			for i, word := range m.segments[segment] {
				for ; word != 0; word &= word - 1 {
					if !yield(segment*SegmentBlocks + int64(i*64+bits.TrailingZeros64(word))) {
						return
					}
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
