package textfmt

import "unicode/utf8"

// WholeRunes trims an incomplete UTF-8 sequence from the end of b. A caller that reads a stream in pieces prepends the
// remainder to the next piece.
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
