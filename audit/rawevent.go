package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strconv"
	"time"
	"unicode/utf8"
)

// rawEvent is a parsed line whose detail is not decoded. Its byte slices alias the line.
type rawEvent struct {
	seq                uint64
	time               time.Time
	kind, guest, actor []byte
	prev, hash         []byte // as hexadecimal digits
	detail             []byte
}

var (
	prevHead = []byte(`,"prev":"`)
	prevSize = len(prevHead) + 2*sha256.Size + len(`"`)
)

// parseRaw is a faster decode for searching many lines. It still verifies the hash, and takes a tenth of the time.
func parseRaw(line []byte) (rawEvent, error) {
	if len(line) < hashSize+prevSize || len(line) > MaxLine || !bytes.HasSuffix(line, []byte(hashTail)) {
		return rawEvent{}, errors.New("is not an event line")
	}
	body, tail := line[:len(line)-hashSize], line[len(line)-hashSize:]
	sum := sha256.Sum256(body)
	var digits [2 * sha256.Size]byte
	hex.Encode(digits[:], sum[:])
	g := rawEvent{hash: tail[len(hashHead) : len(hashHead)+len(digits)]}
	if !bytes.HasPrefix(tail, []byte(hashHead)) || !bytes.Equal(g.hash, digits[:]) || !g.parse(body) {
		return parseRawSlow(line)
	}
	return g, nil
}

// parseRawSlow is the fallback of parseRaw. It accepts any valid JSON, and explains what is wrong with a line.
func parseRawSlow(line []byte) (rawEvent, error) {
	e, err := decode(line)
	if err != nil {
		return rawEvent{}, err
	}
	detail, err := json.Marshal(e.Detail)
	return rawEvent{e.Seq, e.Time, []byte(e.Kind), []byte(e.Guest), []byte(e.Actor), []byte(e.Prev), []byte(e.Hash), detail}, err
}

// decodeFast is a faster decode for verifying all lines. It rejects what decode rejects. For most events it leaves
// detail, host, guest, term and actor empty.
func decodeFast(line []byte) (Event, error) {
	g, err := parseRaw(line)
	if err != nil {
		return Event{}, err
	}
	switch kind := Kind(g.kind); {
	case kind == LogBreak, kind == LogTrim, !json.Valid(line):
		return decode(line)
	default:
		return Event{Seq: g.seq, Time: g.time, Kind: kind, Prev: string(g.prev), Hash: string(g.hash)}, nil
	}
}

// parse parses a line exactly as encode writes it. It returns false for any other form, and for names with JSON
// escapes.
func (g *rawEvent) parse(body []byte) bool {
	body, prev := body[:len(body)-prevSize], body[len(body)-prevSize:]
	if !bytes.HasPrefix(prev, prevHead) || prev[len(prev)-1] != '"' || bytes.IndexByte(prev, '\\') >= 0 {
		return false
	}
	g.prev = prev[len(prevHead) : len(prev)-1]
	r := memberParser{rest: body}
	seq := r.number(`{"seq":`)
	at := r.text(`,"time":"`)
	r.text(`,"host":"`)
	g.seq, g.kind = seq, r.text(`,"kind":"`)
	if r.has(`,"guest":"`) {
		g.guest = r.text(`,"guest":"`)
	}
	if r.has(`,"term":`) {
		r.number(`,"term":`)
	}
	if r.has(`,"actor":"`) {
		g.actor = r.text(`,"actor":"`)
	}
	if r.bad || len(r.rest) != 0 && !(r.has(`,"detail":{`) && r.rest[len(r.rest)-1] == '}') {
		return false
	}
	g.detail = bytes.TrimPrefix(r.rest, []byte(`,"detail":`))
	return g.time.UnmarshalText(at) == nil
}

// memberParser reads the members of a JSON object in order.
type memberParser struct {
	rest []byte
	bad  bool
}

func (m *memberParser) has(head string) bool { return bytes.HasPrefix(m.rest, []byte(head)) }

func (m *memberParser) skip(head string) {
	if m.bad = m.bad || !m.has(head); !m.bad {
		m.rest = m.rest[len(head):]
	}
}

func (m *memberParser) number(head string) uint64 {
	m.skip(head)
	end := 0
	for !m.bad && end < len(m.rest) && m.rest[end] >= '0' && m.rest[end] <= '9' {
		end++
	}
	n, err := strconv.ParseUint(string(m.rest[:end]), 10, 64)
	m.bad, m.rest = m.bad || err != nil, m.rest[end:]
	return n
}

// text returns a string's value, and sets bad if it has escapes.
func (m *memberParser) text(head string) []byte {
	m.skip(head)
	end := bytes.IndexByte(m.rest, '"')
	if m.bad = m.bad || end < 0 || bytes.IndexByte(m.rest[:end], '\\') >= 0 || !utf8.Valid(m.rest[:end]); m.bad {
		return nil
	}
	v := m.rest[:end]
	m.rest = m.rest[end+1:]
	return v
}

// matches reports whether the filter selects the event of g.
func (f *Filter) matches(g *rawEvent) bool {
	if f.Guest != "" && string(g.guest) != f.Guest || f.Actor != "" && !f.selectsActor(string(g.actor)) || !f.inTime(g.time) {
		return false
	}
	for _, k := range f.Kinds {
		if string(g.kind) == string(k) {
			return true
		}
	}
	return len(f.Kinds) == 0
}
