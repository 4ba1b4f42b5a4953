// Package textfmt shows texts that people, machine descriptions and guests have written. Such a text may hold anything: line ends that
// forge a line of a table or a log, escape sequences that move a terminal's cursor, marks that reverse what stands behind them, shell
// commands, formulas. Here each of them stays a text.
//
// Use Text for a value within a line, Lines for a message of several lines, Shell for a command that somebody may paste, CSV for
// a spreadsheet, and Show for a whole answer that becomes a table. JSON and YAML keep the true value: see JSON.
//
// The package knows nothing of Pollux.
package textfmt

import (
	"fmt"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Text returns s as a part of one line. It escapes what can't be seen or what acts on its surroundings: control characters, line ends,
// directional and invisible format characters, and bytes that are not UTF-8. A line end becomes \n, an escape character \x1b. Letters
// and signs of all scripts stay as they are, and so does a backslash: a text that went through Text once does not change any more.
func Text(s string) string { return Short(s, math.MaxInt) }

const ellipsis = "…"

// Short is Text in at most limit bytes. A longer text ends with an ellipsis. The limit is at least that of the ellipsis, 3.
func Short(s string, limit int) string {
	if len(s) <= limit && ordinary(s) {
		return s
	}
	var b strings.Builder
	fits := 0 // what stays where an ellipsis has to follow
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

// Page returns a whole page with its line ends: whoever made it has seen to it that each line is one of his own.
func Page(s string) string {
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		lines[i] = Text(l)
	}
	return strings.Join(lines, "\n")
}

// Lines returns s with its line ends, for a message of several lines. All lines but the first are indented: none of them can pass for a
// message of its own.
func Lines(s string) string {
	lines := strings.Split(strings.TrimRight(s, "\r\n"), "\n")
	for i, l := range lines {
		lines[i] = Text(strings.TrimSuffix(l, "\r"))
	}
	return strings.Join(lines, "\n  ")
}

// ordinary reports that s consists of printable ASCII characters.
func ordinary(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// marksMax is how many marks a character may bear. The scripts that stack them need fewer; more of them cover the lines above and below.
const marksMax = 8

// pieces goes through the characters of s, and says which of them can be seen. A byte that is not UTF-8 is a piece of its own.
func pieces(s string) func(yield func(piece string, seen bool) bool) {
	return func(yield func(string, bool) bool) {
		base, marks := rune(-1), 0 // the last character that can be seen, and its marks
		before := rune(-1)
		for len(s) > 0 {
			r, n := utf8.DecodeRuneInString(s)
			next, width := utf8.DecodeRuneInString(s[n:])
			if next == utf8.RuneError && width <= 1 { // the end, or a byte that is no character: not the sign U+FFFD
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
				seen = varies(base) && !unicode.Is(unicode.Variation_Selector, before) // of several, one counts
			case unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r): // letters and marks that nobody sees
			case unicode.IsMark(r):
				marks++
				seen = base >= 0 && marks <= marksMax && unicode.IsPrint(r)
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

// The two joiners are invisible, and belong to how some languages are written: Persian has a word's parts side by side with the one,
// Sinhala and Malayalam form letters with the other, and families and professions among the emoji are several signs with joiners between.
// Between other characters a joiner makes two names that look the same.
const (
	nonJoiner = '\u200c'
	joiner    = '\u200d'
)

func joins(before, after rune) bool {
	return sign(before) && sign(after) || unicode.In(before, shaped...) && unicode.IsLetter(after) && unicode.In(after, shaped...)
}

// varies reports that a character has variants, which an invisible selector behind it chooses: emoji, and characters in Japanese names.
func varies(r rune) bool { return sign(r) || unicode.In(r, unicode.Han, unicode.Mongolian) }

// sign reports that r may be a part of an emoji.
func sign(r rune) bool {
	return r > unicode.MaxASCII && unicode.In(r, unicode.So, unicode.Sk, unicode.Sm)
}

// shaped are the scripts whose letters change with their neighbours.
var shaped = []*unicode.RangeTable{
	unicode.Arabic, unicode.Syriac, unicode.Nko, unicode.Mongolian, unicode.Devanagari, unicode.Bengali, unicode.Gurmukhi, unicode.Gujarati, unicode.Oriya,
	unicode.Tamil, unicode.Telugu, unicode.Kannada, unicode.Malayalam, unicode.Sinhala, unicode.Khmer, unicode.Myanmar, unicode.Tibetan,
}

// escaped writes a piece that can't be seen, as Go does in its strings.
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
