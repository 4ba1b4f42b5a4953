package netcompare

import (
	"bytes"
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Agreement decides which of the guest's frames may be released, because its copy has sent the same since their common
// state. Unlike a Comparer it ignores no protocol and translates nothing: after a failover the copy must honour
// everything that a released frame implies. Create it with NewAgreement.
//
// A TCP segment matches if the copy has sent the same bytes at the same sequence numbers, the same FIN or RST, and has
// acknowledged at least as much. Any other frame matches if the copy has sent one that differs only in fields that IP
// chooses per packet. Each such frame of the copy matches only once.
type Agreement struct {
	limit int // of held
	held  int // bytes that the copy has sent and the guest has not yet
	full  bool
	tcp   map[key]*copyStream
	other map[string]int // counts by normalized frame
}

// connectionBytes is the memory charged for a connection, apart from its data.
const connectionBytes = 2 * pieceBytes

// copyStream is what the copy has sent on a connection.
type copyStream struct {
	side // its pieces are in order of arrival
	// from and to bound the most recently matched sequence numbers. The guest may retransmit them.
	from, to uint32
	matched  bool
}

// NewAgreement returns an Agreement that buffers up to limit bytes that the copy has sent ahead of the guest.
func NewAgreement(limit int) *Agreement {
	return &Agreement{limit: limit, tcp: map[key]*copyStream{}, other: map[string]int{}}
}

// Reset discards all state, when both sides continue from a newer common state.
func (a *Agreement) Reset() {
	a.held, a.full = 0, false
	clear(a.tcp)
	clear(a.other)
}

// AddCopyFrame records a frame that the copy has sent, with package platform's header. It retains the slice.
func (a *Agreement) AddCopyFrame(nic uint8, frame []byte) {
	if a.full = a.full || a.held+len(frame) > a.limit; a.full {
		return
	}
	s, is := parseTCP(nic, frame)
	if !is {
		a.other[normalize(nic, frame)]++
		a.held += pieceBytes + len(frame)
		return
	}
	if s.flags&syn != 0 {
		return
	}
	w := a.tcp[s.key]
	if w == nil {
		w = &copyStream{}
		a.tcp[s.key] = w
		a.held += connectionBytes
	}
	w.acknowledges(&s)
	add := func(p piece) {
		if w.matched && !after(p.end(), w.to) {
			return
		}
		w.pending = append(w.pending, p)
		a.held += p.cost()
	}
	switch {
	case s.flags&rst != 0:
		w.reset = &piece{at: s.sequence}
		return
	case len(s.data) > 0:
		add(piece{at: s.sequence, data: s.data})
	}
	if s.flags&fin != 0 {
		add(piece{at: s.sequence + uint32(len(s.data)), control: fin})
	}
}

// Match reports whether the copy has sent the equivalent of one of the guest's frames. If it has not and never will,
// the verdict gives the reason. The guest's frames must be passed in order, each until it matches.
func (a *Agreement) Match(nic uint8, frame []byte) (sent bool, differs *Verdict) {
	s, is := parseTCP(nic, frame)
	switch {
	case !is:
		sent = a.matchOther(nic, frame)
	case s.flags&syn != 0:
		return false, s.verdict(Opened)
	case a.tcp[s.key] != nil:
		var kind Kind
		if sent, kind = a.matchSegment(a.tcp[s.key], &s); kind != 0 {
			return false, s.verdict(kind)
		}
	}
	if !sent && a.full {
		return false, &Verdict{Kind: TooMuch}
	}
	return sent, nil
}

// RunLeads reports whether the copy has sent something that has not been matched.
func (a *Agreement) RunLeads() bool { return a.held > len(a.tcp)*connectionBytes }

// Surplus returns a verdict if the copy has replied on a TCP connection on which none of the guest's unmatched frames
// does.
func (a *Agreement) Surplus(unmatched []checkpoint.Frame) *Verdict {
	answered := map[key]bool{}
	for _, f := range unmatched {
		if s, is := parseTCP(f.NIC, f.Data); is && Answers(f.Data) {
			answered[s.key] = true
		}
	}
	for k, w := range a.tcp {
		if len(w.pending) > 0 && !answered[k] {
			return &Verdict{Kind: OnlyCopy, Port: k.port()}
		}
	}
	return nil
}

func (a *Agreement) matchOther(nic uint8, frame []byte) bool {
	normalized := normalize(nic, frame)
	switch a.other[normalized] {
	case 0:
		return false
	case 1:
		delete(a.other, normalized)
	default:
		a.other[normalized]--
	}
	a.held -= pieceBytes + len(frame)
	return true
}

func (a *Agreement) matchSegment(w *copyStream, s *segment) (sent bool, differs Kind) {
	if s.flags&rst != 0 {
		return w.reset != nil && w.reset.at == s.sequence, 0
	}
	end := s.sequence + uint32(len(s.data))
	for at := s.sequence; at != end; {
		n, kind := w.compareAt(at, s.data[at-s.sequence:])
		if n == 0 {
			return false, kind
		}
		at += uint32(n)
	}
	if s.flags&fin != 0 {
		if n, kind := w.compareAt(end, nil); n == 0 {
			return false, kind
		}
		end++
	}
	// The receiver of an acknowledgement discards that data.
	if s.flags&ack != 0 && !w.has(s.ackNumber) {
		return false, 0
	}
	if end != s.sequence {
		a.held -= w.agree(s.sequence, end)
	}
	return true, 0
}

// compareAt returns how many sequence numbers, starting at at, the copy has sent identically: data, or a FIN if data is
// nil. If n is 0, the copy has sent nothing there yet, or differs describes the difference.
func (w *copyStream) compareAt(at uint32, data []byte) (n int, differs Kind) {
	if w.matched && !after(w.from, at) && after(w.to, at) {
		return min(max(len(data), 1), int(w.to-at)), 0
	}
	for i := range w.pending {
		p := &w.pending[i]
		switch {
		case at-p.at >= p.end()-p.at:
			continue
		case (p.control == fin) != (data == nil):
			return 0, Ending
		case data == nil:
			return 1, 0
		}
		theirs := p.data[at-p.at:]
		if n = min(len(data), len(theirs)); !bytes.Equal(data[:n], theirs[:n]) {
			return 0, Content
		}
		return n, 0
	}
	if w.reset != nil {
		return 0, Ending
	}
	return 0, 0
}

// agree records that the sequence numbers [from, to) have matched, and returns the bytes freed.
func (w *copyStream) agree(from, to uint32) (freed int) {
	switch {
	case !w.matched || after(from, w.to):
		w.from, w.to, w.matched = from, to, true
	case after(to, w.to):
		w.to = to
	}
	if w.to-w.from > maxRetransmit {
		w.from = w.to - maxRetransmit
	}
	return w.dropBefore(w.to)
}

// maxRetransmit is how far back a guest may retransmit: TCP's largest window.
const maxRetransmit = 1 << 30

// parseTCP parses an outgoing frame if it is an unfragmented TCP segment without urgent data, which its sequence
// numbers therefore describe fully.
func parseTCP(nic uint8, frame []byte) (s segment, is bool) {
	const urgent, moreFragments = 0x20, 0x2000
	s, known := parse(nic, frame, true)
	if !known || s.key.udp || s.flags&urgent != 0 {
		return s, false
	}
	_, p := untagged(frame)
	return s, be.Uint16(p) != etherIPv4 || be.Uint16(p[2+6:])&moreFragments == 0
}

// normalize returns a frame without the fields that mean nothing to its receiver: the NIC's queue, IPv4's
// identification and header checksum, and IPv6's flow label.
func normalize(nic uint8, frame []byte) string {
	const queueAt = 10
	normalized := slices.Concat(frame, []byte{nic})
	if len(frame) < platform.FrameHeaderBytes {
		return string(normalized)
	}
	clear(normalized[queueAt:platform.FrameHeaderBytes])
	if _, p := untagged(normalized[:len(frame)]); len(p) >= 2+ipv4Header {
		switch ip := p[2:]; be.Uint16(p) {
		case etherIPv4:
			clear(ip[4:6])
			clear(ip[10:12])
		case etherIPv6:
			ip[1] &^= 0xf
			clear(ip[2:4])
		}
	}
	return string(normalized)
}

func (s *segment) verdict(k Kind) *Verdict {
	return &Verdict{Kind: k, UDP: s.key.udp, Port: s.key.port()}
}

// Unmatched returns the verdict on a frame of the guest that the copy has not matched in time.
func Unmatched(nic uint8, frame []byte) *Verdict {
	s, known := parse(nic, frame, true)
	if !known {
		return &Verdict{Kind: OnlyGuest, Other: true}
	}
	return s.verdict(OnlyGuest)
}

// Answers reports whether a client may be waiting for a frame of the guest, which is so unless it is a pure ACK.
func Answers(frame []byte) bool {
	s, is := parseTCP(0, frame)
	return !is || len(s.data) > 0 || s.flags&(syn|fin|rst) != 0
}
