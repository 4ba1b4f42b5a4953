// Package textfmt formats untrusted text from users, machine descriptions and guests. Such text may hold newlines that
// forge a line of a table or log, terminal escape sequences, bidirectional overrides, shell commands or formulas. This
// package makes all of them inert.
//
// Use Text for a value within a line, Lines for a multi-line message, Shell for a command that may be pasted, CSV for a
// spreadsheet, and Show for a whole response that becomes a table. JSON and YAML preserve the value; see JSON.
//
// The package is independent of Pollux.
package textfmt

import (
	"fmt"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Text returns s escaped for use within one line. It escapes what is invisible or affects its surroundings: control
// characters, newlines, directional and invisible format characters, and invalid UTF-8. A newline becomes a backslash
// and an n, and ESC becomes \x1b. Letters and symbols of all scripts are unchanged, and so is a backslash, which makes
// Text idempotent.
func Text(s string) string { return Short(s, math.MaxInt) }

const ellipsis = "…"

// Short is like Text, but truncates to at most limit bytes, ending with an ellipsis. limit must be at least 3, the size
// of the ellipsis.
func Short(s string, limit int) string {
	if len(s) <= limit && isPrintableASCII(s) {
		return s
	}
	var b strings.Builder
	fits := 0 // length of the prefix that leaves space for an ellipsis
	for piece, seen := range pieces(s) {
		if !seen {
			piece = escaped(piece)
		}
		if len(piece) > limit-b.Len() {
			return b.String()[:fits] + ellipsis
		}
		b.WriteString(piece)
		if b.Len() <= limit-len(ellipsis) {
			fits = b.Len()
		}
	}
	return b.String()
}

// Page escapes each line of s and keeps the newlines. The caller must ensure that none of them comes from untrusted
// text.
func Page(s string) string {
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		lines[i] = Text(l)
	}
	return strings.Join(lines, "\n")
}

// Lines escapes a multi-line message. All lines but the first are indented, so that none can pass for a separate
// message.
func Lines(s string) string {
	lines := strings.Split(strings.TrimRight(s, "\r\n"), "\n")
	for i, l := range lines {
		lines[i] = Text(strings.TrimSuffix(l, "\r"))
	}
	return strings.Join(lines, "\n  ")
}

// isPrintableASCII reports whether s has only printable ASCII characters.
func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// maxMarks limits the combining marks on one character. Scripts that stack them need fewer, and more would cover the
// lines above and below.
const maxMarks = 8

// pieces yields the characters of s, and whether each is visible. An invalid UTF-8 byte is a piece of its own.
func pieces(s string) func(yield func(piece string, seen bool) bool) {
	return func(yield func(string, bool) bool) {
		base, marks := rune(-1), 0 // the last visible character, and its number of marks
		before := rune(-1)
		for len(s) > 0 {
			r, n := utf8.DecodeRuneInString(s)
			next, width := utf8.DecodeRuneInString(s[n:])
			if next == utf8.RuneError && width <= 1 { // the end or an invalid byte, but not a literal U+FFFD
				next = -1
			}
			seen := false
			switch {
			case r >= ' ' && r <= '~':
				seen, base, marks = true, r, 0
			case r == utf8.RuneError && n == 1:
			case r == joiner || r == nonJoiner:
				seen = joins(base, next)
			case unicode.Is(unicode.Variation_Selector, r):
				seen = hasVariants(base) && !unicode.Is(unicode.Variation_Selector, before) // only the first of several counts
			case unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r): // invisible letters and marks
			case unicode.IsMark(r):
				marks++
				seen = base >= 0 && marks <= maxMarks && unicode.IsPrint(r)
			default:
				if seen = unicode.IsPrint(r) || unicode.Is(unicode.Zs, r); seen {
					base, marks = r, 0
				}
			}
			if !seen && !unicode.IsMark(r) {
				base = -1
			}
			if !yield(s[:n], seen) {
				return
			}
			s, before = s[n:], r
		}
	}
}

// The two joiners are invisible, but some text needs them: Persian separates parts of a word with the non-joiner,
// Sinhala and Malayalam form letters with the joiner, and emoji for families and professions are joined sequences.
// Elsewhere a joiner would allow two names that look the same.
const (
	nonJoiner = '\u200c'
	joiner    = '\u200d'
)

func joins(before, after rune) bool {
	return isEmojiPart(before) && isEmojiPart(after) || unicode.In(before, shaped...) && unicode.IsLetter(after) && unicode.In(after, shaped...)
}

// hasVariants reports whether a variation selector may follow a character, as for emoji and characters in Japanese
// names.
func hasVariants(r rune) bool { return isEmojiPart(r) || unicode.In(r, unicode.Han, unicode.Mongolian) }

// isEmojiPart reports whether r may be part of an emoji.
func isEmojiPart(r rune) bool {
	return r > unicode.MaxASCII && unicode.In(r, unicode.So, unicode.Sk, unicode.Sm)
}

// shaped are the scripts whose letters change with their neighbours.
var shaped = []*unicode.RangeTable{
	unicode.Arabic, unicode.Syriac, unicode.Nko, unicode.Mongolian, unicode.Devanagari, unicode.Bengali, unicode.Gurmukhi, unicode.Gujarati, unicode.Oriya,
	unicode.Tamil, unicode.Telugu, unicode.Kannada, unicode.Malayalam, unicode.Sinhala, unicode.Khmer, unicode.Myanmar, unicode.Tibetan,
}

// escaped returns an invisible piece as a Go string escape.
func escaped(piece string) string {
	r, n := utf8.DecodeRuneInString(piece)
	switch {
	case r == '\n':
		return `\n`
	case r == '\r':
		return `\r`
	case r == '\t':
		return `\t`
	case n == 1:
		return fmt.Sprintf(`\x%02x`, piece[0])
	case r < 0x10000:
		return fmt.Sprintf(`\u%04x`, r)
	}
	return fmt.Sprintf(`\U%08x`, r)
}
