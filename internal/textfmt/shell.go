package textfmt

import (
	"fmt"
	"strings"
	"unicode"
)

// Shell quotes words as a command that can be pasted into a shell. Each word arrives unchanged, and is quoted only if
// necessary. A word that Text would change is written as $'…', which bash, zsh, ksh and the POSIX shell of 2024
// understand. An older dash reads that as a different word, but executes none of its content. No shell can pass a zero
// byte.
//
// To put a value into a command within a sentence, quote only that value: "`ip link show " + Shell(name) + "`".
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

// bare reports whether a word needs no quoting in any shell.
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
		case !seen || piece == "'" || piece == "!": // interactive shells expand ! before they parse quotes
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
