package checkpoint

import (
	"encoding/binary"

	"golang.org/x/sys/cpu"
)

const (
	blockWords = 64 // words per element of the bitmap
	blockBytes = blockWords * wordBytes
)

// differ fills the bitmap set with one bit per 64-bit word, which is 1 if old and new differ in that word. Each element
// covers 64 words, starting at its lowest bit. It reports whether any word differs. old and new must have the same
// length, a multiple of 8 bytes.
func differ(set []uint64, old, new []byte) bool {
	old = old[:len(new)]
	any := uint64(0)
	if blocks := len(new) / blockBytes; blocks > 0 && cpu.X86.HasAVX2 {
		_ = set[blocks-1]
		any = differAVX2(&set[0], &old[0], &new[0], blocks)
		set, old, new = set[blocks:], old[blocks*blockBytes:], new[blocks*blockBytes:]
	}
	return differByWord(set, old, new) || any != 0
}

// differAVX2 is differ for one or more whole blocks. It returns the bitwise OR of all elements of set.
//
//go:noescape
func differAVX2(set *uint64, old, new *byte, blocks int) (any uint64)

// differByWord is differ for CPUs without vector instructions, and for less than a block.
func differByWord(set []uint64, old, new []byte) (any bool) {
	le := binary.LittleEndian
	for i := 0; i < len(new); i += wordBytes {
		word := i / wordBytes
		if word%blockWords == 0 {
			set[word/blockWords] = 0
		}
		if le.Uint64(old[i:]) != le.Uint64(new[i:]) {
			set[word/blockWords] |= 1 << (word % blockWords)
			any = true
		}
	}
	return any
}
