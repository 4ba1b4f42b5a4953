package cbt

import (
	"bytes"
	"crypto/sha256"
)

// SumBytes is the size of a Sum.
const SumBytes = 16

// Sum is the truncated SHA-256 of a block, as backup images store it. A block of zeros has the zero Sum.
type Sum [SumBytes]byte

// Sums holds the Sum of each block of a segment.
type Sums [SegmentBlocks * SumBytes]byte

// At returns the entry of a block, which must be in the segment.
func (s *Sums) At(block int64) *Sum { return (*Sum)(s[block%SegmentBlocks*SumBytes:]) }

var zeros [BlockBytes]byte

// SumOf returns the Sum of a block. A short one, at the end of a disk, is padded with zeros.
func SumOf(block []byte) Sum {
	if bytes.Equal(block, zeros[:len(block)]) {
		return Sum{}
	}
	h := sha256.New()
	h.Write(block)
	h.Write(zeros[len(block):])
	return Sum(h.Sum(nil))
}

// Special entries of the file.
var (
	unknown   = Sum{}
	zeroEntry = Sum(bytes.Repeat([]byte{0xff}, SumBytes))
)
