package domain

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// declared matches the encoding in an XML declaration or in VMware's .encoding line.
var declared = regexp.MustCompile(`(?i)^\s*(?:<\?xml[^>]{0,200}?\sencoding\s*=\s*|\.encoding\s*=\s*)["']([\w.:-]{1,40})["']`)

// decode converts a definition to UTF-8 without a byte-order mark. The declared encoding can be wrong: Windows
// PowerShell, for example, writes UTF-16 and leaves the declaration unchanged. guessed names the encoding that was
// assumed, if the text gives no usable indication.
func decode(b []byte) (text []byte, guessed string, err error) {
	b = textfile.Decode(b)
	if bytes.ContainsRune(b, 0) {
		return nil, "", fmt.Errorf("%w: it contains zero bytes: save it as UTF-8", ErrDescription)
	}
	name, from := "", encoding.Encoding(nil)
	switch label := declared.FindSubmatch(b); {
	case utf8.Valid(b):
		return b, "", nil // even if another is declared: tools convert the text but not the declaration
	case label != nil:
		name = string(label[1])
		if from, err = htmlindex.Get(name); err != nil {
			return nil, "", fmt.Errorf("%w: unsupported encoding %q: save it as UTF-8", ErrDescription, name)
		}
		if standard, _ := htmlindex.Name(from); strings.HasPrefix(standard, "utf-") {
			from = nil // the declaration is evidently wrong
		}
	}
	if from != nil {
		if b, err = from.NewDecoder().Bytes(b); err != nil {
			return nil, "", fmt.Errorf("%w: cannot decode it as %s: %w", ErrDescription, name, err)
		}
	}
	if !utf8.Valid(b) {
		guessed = "windows-1252"
		if b, err = charmap.Windows1252.NewDecoder().Bytes(b); err != nil {
			return nil, "", fmt.Errorf("%w: it is neither UTF-8 nor %s: %w", ErrDescription, guessed, err)
		}
	}
	return b, guessed, nil
}
