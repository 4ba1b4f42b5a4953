package filerestore

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"unicode"
	"unicode/utf8"
)

// escape makes any file name printable UTF-8, reversibly.
func escape(name string) string {
	var out []byte
	for name != "" {
		r, n := utf8.DecodeRuneInString(name)
		for _, b := range []byte(name[:n]) {
			if r == '\\' || r == utf8.RuneError || !unicode.IsGraphic(r) {
				out = fmt.Appendf(out, `\x%02x`, b)
			} else {
				out = append(out, b)
			}
		}
		name = name[n:]
	}
	return string(out)
}

var escaped = regexp.MustCompile(`\\x[0-9a-f]{2}`)

func unescape(name string) string {
	return escaped.ReplaceAllStringFunc(name, func(s string) string {
		b, _ := hex.DecodeString(s[2:]) // validated by the pattern
		return string(b)
	})
}
