package textfmt

import (
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// JSON returns a JSON document that means the same and does nothing to a terminal: what Text would escape is escaped as JSON does it.
// Encoders leave some of that as it is, such as the control characters beyond ASCII and directional marks.
func JSON(document string) string {
	return visible(document, func(r rune) string {
		if high, low := utf16.EncodeRune(r); high != utf8.RuneError {
			return fmt.Sprintf(`\u%04x\u%04x`, high, low)
		}
		return fmt.Sprintf(`\u%04x`, r)
	})
}

// YAML is JSON for a YAML document in which all but simple ASCII texts are double-quoted.
func YAML(document string) string {
	return visible(document, func(r rune) string {
		if r > 0xffff {
			return fmt.Sprintf(`\U%08x`, r)
		}
		return fmt.Sprintf(`\u%04x`, r)
	})
}

// visible escapes what can't be seen. ASCII control characters are left alone: in a document they stand between the texts only.
func visible(document string, escape func(rune) string) string {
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
