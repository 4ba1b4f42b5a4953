package textfmt

import (
	"fmt"
	"strings"
	"unicode"
)

// Shell returns a command for somebody who pastes it into a shell. Each word arrives there as it was given, whatever it holds; words that
// need no quotes have none. A word that Text would change is written as $'…', which bash, zsh, ksh and the POSIX shell of 2024 understand.
// An older dash takes that for another word, and runs nothing of what is in it. No shell can pass a zero byte.
//
// To put a value into a command that is a part of a sentence, give that value alone: "`ip link show " + Shell(name) + "`".
func Shell(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		switch {
		case bare(w) && (i > 0 || !strings.Contains(w, "=")): // a first word with an equals sign would be an assignment
			quoted[i] = w
		case Text(w) == w:
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		default:
			quoted[i] = dollarQuoted(w)
		}
	}
	return strings.Join(quoted, " ")
}

// bare reports that a word means itself to every shell.
func bare(w string) bool {
	return w != "" && w[0] != '=' && !strings.ContainsFunc(w, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_@%+=:,./-", r)
	}) && Text(w) == w
}

func dollarQuoted(w string) string {
	var b strings.Builder
	b.WriteString("$'")
	for piece, seen := range pieces(w) {
		switch {
		case piece == `\`:
			b.WriteString(`\\`)
		case piece == "\n" || piece == "\r" || piece == "\t":
			b.WriteString(escaped(piece))
		case !seen || piece == "'" || piece == "!": // interactive shells look for ! before they look at quotes
			for i := range len(piece) {
				fmt.Fprintf(&b, `\%03o`, piece[i])
			}
		default:
			b.WriteString(piece)
		}
	}
	b.WriteByte('\'')
	return b.String()
}
