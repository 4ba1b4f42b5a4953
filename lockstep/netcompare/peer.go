package netcompare

import (
	"bytes"
	"slices"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Peers talk to the guest, and adapt to its windows. A copy that was delayed has different windows: its retransmission
// timer has expired and it sends less at a time, or its receive buffer was full. The Comparer therefore acts as the
// peer towards the copy. Otherwise the copy's silence would count as a difference.

// Frame is a frame for one of the copy's NICs, with package platform's header.
type Frame struct {
	NIC  uint8
	Data []byte
}

// deliveredFrame is a frame with data that was passed to the copy.
type deliveredFrame struct {
	Frame
	flow *flow
	end  uint32 // the peer's sequence number after it
}

// peer is the latest acknowledgement and window from a flow's other end.
type peer struct {
	seen   bool
	ack    uint32 // in the guest's sequence numbers
	window uint16
}

// update records a segment from the peer.
func (p *peer) update(s *segment) {
	if !p.seen || !after(p.ack, s.ackNumber) {
		*p = peer{true, s.ackNumber, s.window}
	}
}

// has reports whether a side has acknowledged the peer's data up to a sequence number.
func (s *side) has(end uint32) bool { return s.hasAck && !after(end, s.ack) }

// keep buffers a frame until the copy has acknowledged it, within Limits.Repeats.
func (c *Comparer) keep(g deliveredFrame) {
	g.Data = bytes.Clone(g.Data)
	c.delivered, c.deliveredBytes = append(c.delivered, g), c.deliveredBytes+len(g.Data)+pieceBytes
	for len(c.delivered) > 0 {
		first := c.delivered[0]
		if c.deliveredBytes <= c.limits.Repeats && !first.flow.sides[Copy].has(first.end) {
			return
		}
		c.delivered[0], c.delivered, c.deliveredBytes = deliveredFrame{}, c.delivered[1:], c.deliveredBytes-len(first.Data)-pieceBytes
	}
}

// Prompt returns frames for a copy that is slow to match the guest's frame sent: retransmissions of data that only the
// guest has acknowledged, and an acknowledgement of what has matched on that connection. They must not be passed to
// Receive.
func (c *Comparer) Prompt(nic uint8, sent []byte) (frames []Frame) {
	for _, g := range c.delivered {
		if g.flow.sides[Guest].has(g.end) && !g.flow.sides[Copy].has(g.end) {
			frames = append(frames, g.Frame)
		}
	}
	s, _ := parse(nic, sent, true)
	f := c.flows[s.key]
	if f == nil || s.flags&(ack|syn|rst) != ack {
		return frames
	}
	p := peer{ack: f.sides[Guest].first + f.next, window: 0xffff}
	if f.peer.seen {
		if p.window = f.peer.window; !after(p.ack, f.peer.ack) {
			return frames
		}
	}
	frame := acknowledgement(sent, &s, p)
	made, _ := parse(nic, frame, false)
	f.renumber(&made)
	return append(frames, Frame{nic, frame})
}

// missesInput reports whether the copy has not acknowledged data that the guest has.
func (c *Comparer) missesInput() bool {
	for _, f := range c.flows {
		if g := &f.sides[Guest]; f.gotData && !f.closed && g.hasAck && !f.sides[Copy].has(g.ack) {
			return true
		}
	}
	return false
}

// acknowledgement builds the peer's ACK for the guest's frame sent, whose parsed form is s.
func acknowledgement(sent []byte, s *segment, p peer) []byte {
	const address, pairAt, hops, dontFragment = 6, 10, 64, 0x40
	tcp := be.AppendUint32(be.AppendUint32(be.AppendUint16(be.AppendUint16(nil, s.key.remotePort), s.key.localPort), s.ackNumber), p.ack)
	tcp = append(be.AppendUint16(append(tcp, 0, ack), p.window), 0, 0, 0, 0)
	if stamps := s.stamps(); stamps != nil {
		tcp = slices.Concat(tcp, []byte{1, 1, optionStamps, 10}, stamps[4:], stamps[:4])
	}
	tcp[12] = byte(len(tcp)/4) << 4

	_, rest := untagged(sent)
	ethernet := sent[platform.FrameHeaderBytes : len(sent)-len(rest)+2]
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
	return slices.Concat(make([]byte, pairAt), sent[pairAt:platform.FrameHeaderBytes], ethernet[address:2*address], ethernet[:address], ethernet[2*address:], ip, tcp)
}
