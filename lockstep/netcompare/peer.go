package netcompare

import (
	"bytes"
	"slices"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Peers talk with the guest, and fit what they send to its windows. A copy that has been held up has other ones: its timer has run out and it sends less at a
// time, or it has had no room for data. So the Comparer does for the copy what a peer would, or the copy's silence would pass for a difference.

// Frame is one for a card of the copy, with platform's header.
type Frame struct {
	Card uint8
	Data []byte
}

// given is a frame with data that the copy has been given.
type given struct {
	Frame
	flow *flow
	end  uint32 // the peer's sequence number after it
}

// peer is what a flow's other end has said last.
type peer struct {
	heard   bool
	answers uint32 // in the guest's numbers
	window  uint16
}

// hear notes a segment of the peer.
func (p *peer) hear(s *segment) {
	if !p.heard || !after(p.answers, s.answers) {
		*p = peer{true, s.answers, s.window}
	}
}

// has reports that a side has acknowledged the peer's data up to a sequence number.
func (s *side) has(end uint32) bool { return s.answered && !after(end, s.answers) }

// keep remembers a frame until the copy has acknowledged it, as long as there is room.
func (c *Comparer) keep(g given) {
	g.Data = bytes.Clone(g.Data)
	c.given, c.givenBytes = append(c.given, g), c.givenBytes+len(g.Data)+pieceBytes
	for len(c.given) > 0 {
		first := c.given[0]
		if c.givenBytes <= c.limits.Repeats && !first.flow.sides[Copy].has(first.end) {
			return
		}
		c.given[0], c.given, c.givenBytes = given{}, c.given[1:], c.givenBytes-len(first.Data)-pieceBytes
	}
}

// Prompt returns frames for a copy that hesitates to say what the guest has said in a frame: data that only the guest has acknowledged, once more, and an
// acknowledgement of what both have said on that connection. They are not for Receive.
func (c *Comparer) Prompt(card uint8, said []byte) (frames []Frame) {
	for _, g := range c.given {
		if g.flow.sides[Guest].has(g.end) && !g.flow.sides[Copy].has(g.end) {
			frames = append(frames, g.Frame)
		}
	}
	s, _ := parse(card, said, true)
	f := c.flows[s.key]
	if f == nil || s.flags&(ack|syn|rst) != ack {
		return frames
	}
	p := peer{answers: f.sides[Guest].first + f.next, window: 0xffff}
	if f.peer.heard {
		if p.window = f.peer.window; !after(p.answers, f.peer.answers) {
			return frames
		}
	}
	frame := acknowledgement(said, &s, p)
	made, _ := parse(card, frame, false)
	f.renumber(&made)
	return append(frames, Frame{card, frame})
}

// deaf reports that the copy has not taken data which the guest has.
func (c *Comparer) deaf() bool {
	for _, f := range c.flows {
		if g := &f.sides[Guest]; f.fed && !f.over && g.answered && !f.sides[Copy].has(g.answers) {
			return true
		}
	}
	return false
}

// acknowledgement makes the peer's answer to a frame of the guest, which s is the segment of.
func acknowledgement(said []byte, s *segment, p peer) []byte {
	const address, pairAt, hops, dontFragment = 6, 10, 64, 0x40
	tcp := be.AppendUint32(be.AppendUint32(be.AppendUint16(be.AppendUint16(nil, s.key.farther), s.key.here), s.answers), p.answers)
	tcp = append(be.AppendUint16(append(tcp, 0, ack), p.window), 0, 0, 0, 0)
	if stamps := s.stamps(); stamps != nil {
		tcp = slices.Concat(tcp, []byte{1, 1, optionStamps, 10}, stamps[4:], stamps[:4])
	}
	tcp[12] = byte(len(tcp)/4) << 4

	_, rest := untagged(said)
	ethernet := said[platform.FrameHeaderBytes : len(said)-len(rest)+2]
	var ip, addresses []byte
	if be.Uint16(rest) == etherIPv4 {
		addresses = slices.Concat(s.key.peer[:4], s.key.guest[:4])
		ip = append([]byte{0x45, 0, 0, byte(ipv4Header + len(tcp)), 0, 0, dontFragment, 0, hops, protocolTCP, 0, 0}, addresses...)
		be.PutUint16(ip[10:], ^sum(ip))
	} else {
		addresses = slices.Concat(s.key.peer[:], s.key.guest[:])
		ip = append([]byte{0x60, 0, 0, 0, 0, byte(len(tcp)), protocolTCP, hops}, addresses...)
	}
	be.PutUint16(tcp[checksumAt:], ^sum(slices.Concat(addresses, []byte{0, protocolTCP, 0, byte(len(tcp))}, tcp)))
	return slices.Concat(make([]byte, pairAt), said[pairAt:platform.FrameHeaderBytes], ethernet[address:2*address], ethernet[:address], ethernet[2*address:], ip, tcp)
}
