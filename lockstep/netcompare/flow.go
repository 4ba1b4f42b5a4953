package netcompare

import (
	"slices"
	"time"
)

// flow is a TCP connection, or the datagrams to one peer. If it is fresh, positions count from each side's initial
// sequence number. Otherwise they are the sequence numbers themselves.
type flow struct {
	key   key
	fresh bool   // it was opened since the common state
	begun bool   // next is known
	over  bool   // both sides have reset it
	next  uint32 // the first position that has not been compared
	sides [2]side
	peer  peer
	fed   bool // the peer has sent data since the common state
}

// side is what one copy has sent on a flow.
type side struct {
	said         []piece // not compared yet, by position
	spoke        bool
	opened       bool   // it has sent its SYN
	first, stamp uint32 // sequence number and timestamp of the SYN
	answered     bool
	answers      uint32 // its highest acknowledgement number
	sent         uint32 // bytes in datagrams
	reset        *piece // its RST, which has no position
}

// piece is a range of data, or a TCP control flag, which takes one position.
type piece struct {
	at      uint32
	data    []byte
	control byte // syn, fin or rst
	last    bool // it ends a message
	since   time.Duration
	before  Tally // the tally when it was sent
}

// pieceBytes is the approximate memory of a piece, apart from its data.
const pieceBytes = 96

func (p *piece) cost() int {
	if p.control == rst { // it is stored in the flow
		return 0
	}
	return pieceBytes + len(p.data)
}

func (p *piece) end() uint32 { return p.at + uint32(max(len(p.data), 1)) }

// after compares sequence numbers, which wrap around.
func after(a, b uint32) bool { return int32(a-b) > 0 }

// openedBefore reports whether a SYN retransmits one from before the common state that the peer has acknowledged.
func (f *flow) openedBefore(sequence uint32) bool {
	return !f.fresh && f.peer.heard && f.peer.answers == sequence+1
}

// opens reports whether a SYN belongs to this connection, and not to a later one with the same ports.
func (f *flow) opens(who Side, sequence uint32) bool {
	s := &f.sides[who]
	return f.fresh && !f.over && (!s.opened || s.first == sequence)
}

// pieces splits a side's segment. like is the template of each piece.
func (f *flow) pieces(who Side, s *segment, like piece) (all []piece) {
	me := &f.sides[who]
	add := func(at uint32, control byte, data []byte) {
		like.at, like.control, like.data, like.last = at, control, data, f.key.udp || s.flags&(psh|fin) != 0
		all = append(all, like)
	}
	switch {
	case f.key.udp:
		add(me.sent, 0, s.data)
		f.begun, me.sent = true, me.sent+uint32(len(s.data))
		return all
	case f.over:
		return nil
	case s.flags&rst != 0:
		add(0, rst, nil)
		return all
	case s.flags&syn != 0 && !me.opened:
		me.opened, me.first = true, s.sequence
		if stamps := s.stamps(); stamps != nil {
			me.stamp = be.Uint32(stamps)
		}
	case f.fresh && !me.opened:
		return nil // it belongs to the previous connection
	case !f.fresh && (!f.begun || who == Guest && !me.spoke):
		// If the copy started at an earlier position, it has retransmitted data from before the common state.
		f.skipTo(s.sequence)
	}
	me.spoke = true
	at := s.sequence - me.first
	if s.flags&syn != 0 {
		add(at, syn, nil)
		at++
	}
	if len(s.data) > 0 {
		add(at, 0, s.data)
	}
	if s.flags&fin != 0 {
		add(at+uint32(len(s.data)), fin, nil)
	}
	return all
}

// renumber rewrites a segment from the peer for the copy.
func (f *flow) renumber(s *segment) {
	if g, o := &f.sides[Guest], &f.sides[Copy]; g.opened && o.opened {
		s.shift(o.first-g.first, o.stamp-g.stamp)
	}
}

// skipTo advances the comparison to a position, unless it is already beyond it.
func (f *flow) skipTo(at uint32) {
	if !f.begun || after(at, f.next) {
		f.begun, f.next = true, at
	}
}

// head returns a side's next piece, or nil if there is none or a gap precedes it.
func (f *flow) head(who Side) *piece {
	s := &f.sides[who]
	if len(s.said) > 0 && !after(s.said[0].at, f.next) {
		return &s.said[0]
	}
	return s.reset
}

func (f *flow) reset() {
	f.over = true
	for i := range f.sides {
		f.sides[i].said, f.sides[i].reset = nil, nil
	}
}

// acknowledges records how much of the peer's data a side has received.
func (s *side) acknowledges(g *segment) {
	if g.flags&ack != 0 && !s.has(g.answers) {
		s.answered, s.answers = true, g.answers
	}
}

func (s *side) add(p piece) {
	if p.control == rst {
		if s.reset == nil {
			s.reset = &p
		}
		return
	}
	i := len(s.said)
	for i > 0 && after(s.said[i-1].at, p.at) {
		i--
	}
	s.said = slices.Insert(s.said, i, p)
}

// dropBefore removes the leading pieces that lie before a position, and returns the bytes freed.
func (s *side) dropBefore(at uint32) (freed int) {
	for len(s.said) > 0 && !after(s.said[0].end(), at) {
		freed += s.said[0].cost()
		s.said[0], s.said = piece{}, s.said[1:]
	}
	if len(s.said) == 0 {
		s.said = nil
	}
	return freed
}
