package textfmt

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// CSV returns one record for a spreadsheet, without its line end. A cell in which a spreadsheet would see a formula begins with an
// apostrophe, and one that has any separator is quoted: also the semicolon and the tab, which spreadsheets take for one in many countries.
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

// innerFormula finds what becomes a formula when a spreadsheet splits at another separator than the comma. Our quotes don't prevent
// that: they are then in the middle of a cell, where they mean nothing.
var innerFormula = regexp.MustCompile(`([;|])([\pZ"]*[` + formulaStarts + `])`)
