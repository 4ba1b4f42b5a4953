package fenceagent

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Agents repeat their input in error messages, often encoded: as part of a URL, a JSON or XML request, a shell command
// or a base64 authorization, and perhaps wrapped across lines. Their output is therefore decoded layer by layer, and
// each layer is searched for the input.

const (
	redactedText = "[...]"
	// shortValue is the length, in bytes, below which a value occurs in ordinary words by chance. It is masked only
	// where it stands alone: masking it inside words would make the text unreadable, and would show what the value is.
	shortValue = 4
	// minParameter is the length from which the value of a non-secret parameter is masked too.
	minParameter = 3
	// pieceBytes is the length of the pieces in which a longer value, such as a private key, is searched for.
	pieceBytes = 256
	// maxSearchBytes bounds the text that is searched. It is much more than an error ever quotes.
	maxSearchBytes = 16 << 10
	// maxLayers is how many nested encodings are decoded.
	maxLayers = 3
)

// redact masks an agent's input in its output.
func (d Device) redact(text string) string {
	text = text[:min(len(text), maxSearchBytes)]
	s := search{masked: make([]bool, len(text)), seen: map[string]bool{}}
	for _, secret := range d.Secrets {
		s.needles = append(s.needles, needles(secret)...)
		if len(secret) < shortValue { // too short to have a recognizable form by itself in HTTP basic authorization
			for _, login := range d.Parameters {
				s.needles = append(s.needles, base64Needles(login+":"+secret)...)
			}
		}
	}
	for _, value := range d.Parameters {
		if len(value) >= minParameter {
			s.needles = append(s.needles, needles(value)...)
		}
	}
	all := layer{text: []byte(text)}
	for i := range len(text) {
		all.from, all.to = append(all.from, i), append(all.to, i+1)
	}
	s.scan(all, 0)
	var out strings.Builder
	for i := range len(text) {
		switch {
		case !s.masked[i]:
			out.WriteByte(text[i])
		case i == 0 || !s.masked[i-1]:
			out.WriteString(redactedText)
		}
	}
	return out.String()
}

// needle is one encoding of a value that is searched for.
type needle struct {
	text []byte
	// alone requires that no letter or digit is adjacent. base64 is matched case-sensitively, and the whole word around
	// it is masked.
	alone, base64 bool
}

func needles(value string) (all []needle) {
	value = strings.TrimSpace(value) // as agents do
	if value == "" {
		return nil
	}
	if len(value) >= 2*pieceBytes {
		return append(needles(value[:pieceBytes]), needles(value[pieceBytes:])...)
	}
	short := len(value) < shortValue
	for _, v := range []string{value, strings.ToUpper(value), strings.ToLower(value), latin1(value), hex.EncodeToString([]byte(value)), hex.EncodeToString(utf16LE(value))} {
		all = append(all, needle{text: lower([]byte(v)), alone: short})
	}
	return append(all, base64Needles(value)...)
}

// base64Needles returns the base64 characters that depend only on a value, for each of its three possible alignments.
func base64Needles(value string) (all []needle) {
	for _, b := range [][]byte{[]byte(value), utf16LE(value)} {
		for before := range 3 {
			text := base64.RawStdEncoding.EncodeToString(append(make([]byte, before), b...))
			whole := text[[]int{0, 2, 3}[before]:]
			if (before+len(b))%3 != 0 {
				whole = whole[:len(whole)-1]
			}
			if len(whole) >= shortValue {
				all = append(all, needle{text: []byte(whole), base64: true})
			} else if before == 0 {
				all = append(all, needle{text: []byte(text), base64: true, alone: true})
			}
		}
	}
	return all
}

// utf16LE encodes a string as Windows does.
func utf16LE(s string) (b []byte) {
	for _, u := range utf16.Encode([]rune(s)) {
		b = append(b, byte(u), byte(u>>8))
	}
	return b
}

// latin1 encodes a string as ISO 8859-1. It returns s if that is impossible.
func latin1(s string) string {
	var b []byte
	for _, r := range s {
		if r > 0xff {
			return s
		}
		b = append(b, byte(r))
	}
	return string(b)
}

// lower lowercases only ASCII, which preserves the length.
func lower(b []byte) []byte {
	b = slices.Clone(b)
	for i, c := range b {
		if c >= 'A' && c <= 'Z' {
			b[i] = c | 0x20
		}
	}
	return b
}

// layer is a decoded text, with the range of the agent's output that each byte came from.
type layer struct {
	text     []byte
	from, to []int
}

// search scans all layers, and marks what must be masked in the agent's output.
type search struct {
	needles []needle
	masked  []bool
	seen    map[string]bool
}

func (s *search) scan(l layer, depth int) {
	if s.seen[string(l.text)] {
		return
	}
	s.seen[string(l.text)] = true
	folded := lower(l.text)
	for _, n := range s.needles {
		text := folded
		if n.base64 {
			text = l.text
		}
		for at := 0; ; at++ {
			i := bytes.Index(text[at:], n.text)
			if i < 0 {
				break
			}
			at += i
			s.mask(l, n, at, at+len(n.text))
		}
		// A value that the end of the output truncates.
		for size := min(len(n.text)-1, len(text)); size >= shortValue; size-- {
			if bytes.HasSuffix(text, n.text[:size]) {
				s.mask(l, n, len(text)-size, len(text))
				break
			}
		}
	}
	if depth == maxLayers {
		return
	}
	for _, unwrap := range decoders {
		if inner := l.unwrap(unwrap); len(inner.text) < len(l.text) || !bytes.Equal(inner.text, l.text) {
			s.scan(inner, depth+1)
		}
	}
}

func (s *search) mask(l layer, n needle, from, to int) {
	if n.alone && !standsAlone(l.text, from, to) {
		return
	}
	if n.base64 { // adjacent characters carry some of its bits
		for from > 0 && isBase64(l.text[from-1]) {
			from--
		}
		for to < len(l.text) && isBase64(l.text[to]) {
			to++
		}
	}
	for i := l.from[from]; i < l.to[to-1]; i++ {
		s.masked[i] = true
	}
}

func isBase64(c byte) bool { return alphanumeric(c) || strings.IndexByte("+/-_=", c) >= 0 }

func alphanumeric(c byte) bool {
	return c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z' || c >= utf8.RuneSelf
}

// standsAlone reports whether a value is not part of a longer word. A single letter after a hyphen is an option, not a
// word: -psecret.
func standsAlone(text []byte, from, to int) bool {
	option := from > 1 && text[from-2] == '-' && (from == 2 || !alphanumeric(text[from-3]))
	return (from == 0 || !alphanumeric(text[from-1]) || option) && (to == len(text) || !alphanumeric(text[to]))
}

// decoder decodes an escape at the start of a text, and returns its meaning and length. taken is 0 if there is none.
// before is the preceding byte, or 0.
type decoder func(text []byte, before byte) (decoded []byte, taken int)

func (l layer) unwrap(w decoder) (inner layer) {
	before := byte(0)
	for i := 0; i < len(l.text); {
		decoded, taken := w(l.text[i:], before)
		if taken == 0 {
			decoded, taken = l.text[i:i+1], 1
		}
		for _, c := range decoded {
			inner.text = append(inner.text, c)
			inner.from, inner.to = append(inner.from, l.from[i]), append(inner.to, l.to[i+taken-1])
		}
		i += taken
		before = l.text[i-1]
	}
	return inner
}

var decoders = []decoder{
	percent,
	func(t []byte, before byte) ([]byte, int) { // form encoding
		if t[0] == '+' {
			return []byte{' '}, 1
		}
		return percent(t, before)
	},
	func(t []byte, _ byte) ([]byte, int) { return hexByte(t, "=") }, // quoted-printable
	func(t []byte, _ byte) ([]byte, int) { // base64 for URLs
		if i := strings.IndexByte("-_", t[0]); i >= 0 {
			return []byte{"+/"[i]}, 1
		}
		return nil, 0
	},
	backslash, entity, hexList, quotes,
	lineEnd("", "", ""), lineEnd("", " ", ""), lineEnd(`\`, "", ""), lineEnd("=", "", ""), lineEnd("'", "", "'"), lineEnd(`"`, "", `"`),
}

func percent(t []byte, _ byte) ([]byte, int) { return hexByte(t, "%") }

// hexByte decodes a prefix followed by two hexadecimal digits.
func hexByte(t []byte, sign string) ([]byte, int) {
	digits, ok := bytes.CutPrefix(t, []byte(sign))
	if !ok || len(digits) < 2 {
		return nil, 0
	}
	v, err := strconv.ParseUint(string(digits[:2]), 16, 8)
	if err != nil {
		return nil, 0
	}
	return []byte{byte(v)}, len(sign) + 2
}

// number decodes a character that is written as a fixed number of digits.
func number(t []byte, digits, base int) (rune, bool) {
	if len(t) < digits {
		return 0, false
	}
	v, err := strconv.ParseUint(string(t[:digits]), base, 31)
	return rune(v), err == nil
}

// backslash decodes the escapes of JSON, C and shells.
func backslash(t []byte, _ byte) ([]byte, int) {
	if t[0] != '\\' || len(t) < 2 {
		return nil, 0
	}
	switch c := t[1]; {
	case c == 'x':
		return hexByte(t, `\x`)
	case c == 'u':
		r, ok := number(t[2:], 4, 16)
		if !ok {
			return nil, 0
		}
		if utf16.IsSurrogate(r) && bytes.HasPrefix(t[6:], []byte(`\u`)) {
			low, _ := number(t[8:], 4, 16)
			return utf8.AppendRune(nil, utf16.DecodeRune(r, low)), min(12, len(t))
		}
		return utf8.AppendRune(nil, r), 6
	case c == 'U':
		if r, ok := number(t[2:], 8, 16); ok {
			return utf8.AppendRune(nil, r), 10
		}
	case c >= '0' && c <= '3':
		if v, ok := number(t[1:], 3, 8); ok {
			return []byte{byte(v)}, 4
		}
	case c == 'n', c == 'r', c == 't':
		return []byte{map[byte]byte{'n': '\n', 'r': '\r', 't': '\t'}[c]}, 2
	case !alphanumeric(c) && c != '\n' && c != '\r':
		return t[1:2], 2
	}
	return nil, 0
}

// entity decodes the entities of XML and HTML.
func entity(t []byte, _ byte) ([]byte, int) {
	if t[0] != '&' {
		return nil, 0
	}
	end := bytes.IndexByte(t[:min(len(t), 12)], ';')
	if end < 0 {
		return nil, 0
	}
	name := strings.ToLower(string(t[1:end]))
	if c, ok := map[string]string{"amp": "&", "lt": "<", "gt": ">", "quot": `"`, "apos": "'"}[name]; ok {
		return []byte(c), end + 1
	}
	digits, numbered := strings.CutPrefix(name, "#")
	base := 10
	if x, ok := strings.CutPrefix(digits, "x"); ok {
		digits, base = x, 16
	}
	r, ok := number([]byte(digits), len(digits), base)
	if !numbered || !ok {
		return nil, 0
	}
	return utf8.AppendRune(nil, r), end + 1
}

// hexList decodes a list or a dump of bytes: 73 65, 73:65, 0x73, 0x65.
func hexList(t []byte, before byte) ([]byte, int) {
	if alphanumeric(before) {
		return nil, 0
	}
	decoded, taken := hexByte(t, "0x")
	if taken == 0 {
		decoded, taken = hexByte(t, "")
	}
	if taken == 0 || taken < len(t) && alphanumeric(t[taken]) {
		return nil, 0
	}
	return decoded, taken + len(t[taken:]) - len(bytes.TrimLeft(t[taken:], " ,:-"))
}

// quotes decodes escaped quotes within quotes, as in a shell, SQL, YAML and CSV.
func quotes(t []byte, _ byte) ([]byte, int) {
	for _, q := range []string{`'\''`, `'"'"'`, `"'"'"`, `''`, `""`} {
		if bytes.HasPrefix(t, []byte(q)) {
			return []byte(q[len(q)-1:]), len(q)
		}
	}
	return nil, 0
}

// lineEnd decodes a line break in wrapped text, with the next line's indentation. before and after are continuation
// marks, and decoded is what the break replaced.
func lineEnd(before, decoded, after string) decoder {
	return func(t []byte, _ byte) ([]byte, int) {
		rest, ok := bytes.CutPrefix(t, []byte(before))
		if before != "" {
			rest = bytes.TrimLeft(rest, " \t")
		}
		rest = bytes.TrimPrefix(rest, []byte("\r"))
		if !ok || len(rest) == 0 || rest[0] != '\n' {
			return nil, 0
		}
		rest, ok = bytes.CutPrefix(bytes.TrimLeft(rest[1:], " \t>|"), []byte(after))
		if !ok {
			return nil, 0
		}
		return []byte(decoded), len(t) - len(rest)
	}
}
