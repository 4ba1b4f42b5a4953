package netcompare

import (
	"slices"
	"time"
)

// flow is a TCP connection, or the datagrams to one peer. If it is fresh, positions count from each side's initial
// sequence number. Otherwise they are the sequence numbers themselves.
type flow struct {
	key     key
	fresh   bool   // it was opened since the common state
	begun   bool   // next is known
	closed  bool   // both sides have reset it
	next    uint32 // the first position that has not been compared
	sides   [2]side
	peer    peer
	gotData bool // the peer has sent data since the common state
}

// side is what one copy has sent on a flow.
type side struct {
	pending      []piece // not compared yet, by position
	hasSent      bool
	opened       bool   // it has sent its SYN
	first, stamp uint32 // sequence number and timestamp of the SYN
	hasAck       bool
	ack          uint32 // its highest acknowledgement number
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
	return !f.fresh && f.peer.seen && f.peer.ack == sequence+1
}

// opens reports whether a SYN belongs to this connection, and not to a later one with the same ports.
func (f *flow) opens(who Side, sequence uint32) bool {
	s := &f.sides[who]
	return f.fresh && !f.closed && (!s.opened || s.first == sequence)
}

// pieces splits a side's segment. like is the template of each piece.
func (f *flow) pieces(who Side, s *segment, like piece) (all []piece) {
	own := &f.sides[who]
	add := func(at uint32, control byte, data []byte) {
		like.at, like.control, like.data, like.last = at, control, data, f.key.udp || s.flags&(psh|fin) != 0
		all = append(all, like)
	}
	switch {
	case f.key.udp:
		add(own.sent, 0, s.data)
		f.begun, own.sent = true, own.sent+uint32(len(s.data))
		return all
	case f.closed:
		return nil
	case s.flags&rst != 0:
		add(0, rst, nil)
		return all
	case s.flags&syn != 0 && !own.opened:
		own.opened, own.first = true, s.sequence
		if stamps := s.stamps(); stamps != nil {
			own.stamp = be.Uint32(stamps)
		}
	case f.fresh && !own.opened:
		return nil // it belongs to the previous connection
	case !f.fresh && (!f.begun || who == Guest && !own.hasSent):
		// If the copy started at an earlier position, it has retransmitted data from before the common state.
		f.skipTo(s.sequence)
	}
	own.hasSent = true
	at := s.sequence - own.first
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
	if len(s.pending) > 0 && !after(s.pending[0].at, f.next) {
		return &s.pending[0]
	}
	return s.reset
}

func (f *flow) reset() {
	f.closed = true
	for i := range f.sides {
		f.sides[i].pending, f.sides[i].reset = nil, nil
	}
}

// acknowledges records how much of the peer's data a side has received.
func (s *side) acknowledges(g *segment) {
	if g.flags&ack != 0 && !s.has(g.ackNumber) {
		s.hasAck, s.ack = true, g.ackNumber
	}
}

func (s *side) add(p piece) {
	if p.control == rst {
		if s.reset == nil {
			s.reset = &p
		}
		return
	}
	i := len(s.pending)
	for i > 0 && after(s.pending[i-1].at, p.at) {
		i--
	}
	s.pending = slices.Insert(s.pending, i, p)
}

// dropBefore removes the leading pieces that lie before a position, and returns the bytes freed.
func (s *side) dropBefore(at uint32) (freed int) {
	for len(s.pending) > 0 && !after(s.pending[0].end(), at) {
		freed += s.pending[0].cost()
		s.pending[0], s.pending = piece{}, s.pending[1:]
	}
	if len(s.pending) == 0 {
		s.pending = nil
	}
	return freed
}
