package textfmt

import (
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// JSON returns an equivalent JSON document that is safe for a terminal: what Text would escape becomes a JSON escape.
// Encoders leave some of that alone, such as non-ASCII control characters and directional marks.
func JSON(document string) string {
	return escapeInvisible(document, func(r rune) string {
		if high, low := utf16.EncodeRune(r); high != utf8.RuneError {
			return fmt.Sprintf(`\u%04x\u%04x`, high, low)
		}
		return fmt.Sprintf(`\u%04x`, r)
	})
}

// YAML is JSON for a YAML document in which all but simple ASCII texts are double-quoted.
func YAML(document string) string {
	return escapeInvisible(document, func(r rune) string {
		if r > 0xffff {
			return fmt.Sprintf(`\U%08x`, r)
		}
		return fmt.Sprintf(`\u%04x`, r)
	})
}

// escapeInvisible escapes invisible characters. It leaves ASCII control characters alone, because in a document they
// occur only outside strings.
func escapeInvisible(document string, escape func(rune) string) string {
	if !strings.ContainsFunc(document, func(r rune) bool { return r >= 0x7f }) {
		return document
	}
	var b strings.Builder
	b.Grow(len(document))
	for piece, seen := range pieces(document) {
		if r, _ := utf8.DecodeRuneInString(piece); !seen && r >= 0x7f {
			piece = escape(r)
		}
		b.WriteString(piece)
	}
	return b.String()
}
