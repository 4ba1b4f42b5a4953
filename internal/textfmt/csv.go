package textfmt

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// CSV returns one record for a spreadsheet, without a line terminator. A cell that a spreadsheet would treat as a
// formula is prefixed with an apostrophe. A cell with any separator is quoted, including the semicolon, which is the
// separator in many locales.
func CSV(cells ...string) string {
	record := make([]string, len(cells))
	for i, c := range cells {
		c = Text(c)
		if first, _ := utf8.DecodeRuneInString(strings.TrimSpace(c)); strings.ContainsRune(formulaStarts, first) && !number.MatchString(c) {
			c = "'" + c
		}
		c = innerFormula.ReplaceAllString(c, "$1'$2")
		if strings.ContainsAny(c, "\",;|") || strings.TrimSpace(c) != c {
			c = `"` + strings.ReplaceAll(c, `"`, `""`) + `"`
		}
		record[i] = c
	}
	return strings.Join(record, ",")
}

var number = regexp.MustCompile(`^[+-][0-9]+([.,][0-9]+)?$`)

const formulaStarts = "-=+@＝＋－＠"

// innerFormula matches what becomes a formula if a spreadsheet splits at a separator other than the comma. Quoting does
// not prevent that: the quotes are then inside a cell, where they mean nothing.
var innerFormula = regexp.MustCompile(`([;|])([\pZ"]*[` + formulaStarts + `])`)
