package textfmt

import "unicode/utf8"

// WholeRunes leaves out a character at the end of b of which only the beginning is there yet. Whoever reads a stream of text in pieces puts the
// rest before the next piece.
func WholeRunes(b []byte) []byte {
	for n := 1; n < utf8.UTFMax && n <= len(b); n++ {
		if last := b[len(b)-n:]; utf8.RuneStart(last[0]) {
			if !utf8.FullRune(last) {
				return b[:len(b)-n]
			}
			break
		}
	}
	return b
}
