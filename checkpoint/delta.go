package checkpoint

import (
	"fmt"
	"math/bits"
	"slices"
)

// A word-run delta turns one buffer into another of the same length. It is a list of runs
//
//	skip u8 | count u8 | count x 8 bytes
//
// in units of 64-bit words: skip words are left unchanged, then count words are replaced. A run with count 0 only
// skips. Words after the last run are unchanged.
const (
	wordBytes = 8
	runHeader = 2
	maxRun    = 255
	// maxPageDelta is the longest page delta that is preferred to sending the full page, in bytes.
	maxPageDelta = PageSize / 2
	// maxSparse is the same limit for a delta against a zero page.
	maxSparse = PageSize / 4 * 3
)

// appendDelta appends to dst the delta that turns old into new, which must have the same length, a multiple of 8 bytes.
// It returns false if the delta would exceed limit bytes. Equal buffers give an empty delta.
func appendDelta(dst, old, new []byte, limit int) (delta []byte, ok bool) {
	start := len(dst)
	var page [PageSize / blockBytes]uint64
	set := page[:]
	if len(new) > PageSize {
		set = make([]uint64, (len(new)+blockBytes-1)/blockBytes)
	}
	if !differ(set, old, new) {
		return dst, true
	}
	changed := 0
	for _, b := range set {
		changed += bits.OnesCount64(b)
	}
	if changed*wordBytes > limit {
		return dst, false
	}
	// At worst each word is a run of its own.
	dst = slices.Grow(dst, changed*(runHeader+wordBytes)+(len(new)/wordBytes/maxRun+1)*runHeader)
	out, n := dst[start:cap(dst)], 0
	next := 0 // first word that no run covers yet
	for i, b := range set {
		for b != 0 {
			first := bits.TrailingZeros64(b)
			count := bits.TrailingZeros64(^(b >> (first & 63)))
			b &= b + 1<<(first&63) // the carry clears the run
			at := i*blockWords + first
			skip := at - next
			for ; skip > maxRun; skip -= maxRun {
				out[n], out[n+1] = maxRun, 0
				n += runHeader
			}
			next = at + count
			run := out[n : n+runHeader+wordBytes]
			run[0], run[1] = byte(skip), byte(count)
			if count == 1 { // the common case, for which calling copy is several times slower
				*(*[wordBytes]byte)(run[runHeader:]) = [wordBytes]byte(new[at*wordBytes:])
			} else {
				copy(out[n+runHeader:], new[at*wordBytes:next*wordBytes])
			}
			n += runHeader + count*wordBytes
		}
	}
	if n > limit {
		return dst, false
	}
	return dst[:start+n], true
}

// looksRewritten reports whether two pages differ in each of a sample of words, so that comparing the rest would not
// pay. The odd distance keeps the sample from following an array of structures.
func looksRewritten(old, new *pageBytes) bool {
	const distance = 37 * wordBytes
	for at := wordBytes; at+wordBytes <= PageSize; at += distance {
		if wordAt(old[:], at) == wordAt(new[:], at) {
			return false
		}
	}
	return true
}

// appendPageDelta is appendDelta for a page.
func appendPageDelta(dst, old, new []byte, limit int) (delta []byte, ok bool) {
	if looksRewritten((*pageBytes)(old), (*pageBytes)(new)) {
		return dst, false
	}
	return appendDelta(dst, old, new, limit)
}

// applyDelta changes buf, which holds the old content, into the new one.
func applyDelta(buf, delta []byte) error {
	at := 0
	for len(delta) > 0 {
		if len(delta) >= runHeader+wordBytes && delta[1] == 1 { // the common case: a single word
			if word := at + int(delta[0])*wordBytes; word+wordBytes <= len(buf) {
				*(*[wordBytes]byte)(buf[word:]) = [wordBytes]byte(delta[runHeader:])
				at, delta = word+wordBytes, delta[runHeader+wordBytes:]
				continue
			}
		}
		if len(delta) < runHeader {
			return fmt.Errorf("%w: delta ends inside a run header", ErrCorrupt)
		}
		at += int(delta[0]) * wordBytes
		n := int(delta[1]) * wordBytes
		delta = delta[runHeader:]
		if n > len(delta) || at+n > len(buf) {
			return fmt.Errorf("%w: delta run of %d bytes at %d leaves its buffer", ErrCorrupt, n, at)
		}
		copy(buf[at:at+n], delta)
		at, delta = at+n, delta[n:]
	}
	return nil
}

// appendPadded appends b to dst, padded with zeros to a whole number of words.
func appendPadded(dst, b []byte) []byte {
	var zeros [wordBytes - 1]byte
	return append(append(dst, b...), zeros[:-len(b)&(wordBytes-1)]...)
}
