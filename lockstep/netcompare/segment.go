package netcompare

import (
	"encoding/binary"
	"iter"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Flags of a TCP segment.
const fin, syn, rst, psh, ack = 1, 2, 4, 8, 16

const (
	etherIPv4, etherIPv6     = 0x0800, 0x86dd
	ipv4Header, ipv6Header   = 20, 40
	protocolTCP, protocolUDP = 6, 17
	checksumAt               = 16 // in TCP's header
	tcpHeader, udpHeader     = 20, 8
	optionSACK, optionStamps = 5, 8
	// firstEphemeral is where Linux begins to choose ports for clients. Windows begins later.
	firstEphemeral = 32768
)

var be = binary.BigEndian

// key names a flow, in both of its directions.
type key struct {
	card          uint8
	udp           bool
	vlan          uint16 // the innermost
	guest, peer   [16]byte
	here, farther uint16 // their ports
}

// port is the one by which people know the flow: the guest's, unless the guest looks like the client.
func (k *key) port() uint16 {
	if k.here >= firstEphemeral && k.farther < firstEphemeral {
		return k.farther
	}
	return k.here
}

// segment is a TCP segment or a UDP datagram. Its slices are parts of the frame.
type segment struct {
	key               key
	sequence, answers uint32
	flags             byte
	window            uint16
	header, data      []byte
	unsummed          bool // its checksum is still to be made
}

// parse reads a frame that begins with platform's header, and that the guest sends or receives.
func parse(card uint8, frame []byte, sent bool) (s segment, known bool) {
	const needsChecksum = 1
	vlan, p := untagged(frame)
	protocol, from, to, p := packet(p)
	switch {
	case protocol == protocolUDP && len(p) >= udpHeader:
		s.key.udp, s.data = true, p[udpHeader:]
	case protocol == protocolTCP && len(p) >= tcpHeader:
		n := int(p[12]>>4) * 4
		if n < tcpHeader || n > len(p) {
			return s, false
		}
		s.sequence, s.answers, s.flags, s.window = be.Uint32(p[4:]), be.Uint32(p[8:]), p[13], be.Uint16(p[14:])
		s.header, s.data = p[:n], p[n:]
	default:
		return s, false
	}
	k := &s.key
	k.card, k.vlan, s.unsummed = card, vlan, frame[0]&needsChecksum != 0
	if k.here, k.farther = be.Uint16(p), be.Uint16(p[2:]); !sent {
		k.here, k.farther, from, to = k.farther, k.here, to, from
	}
	copy(k.guest[:], from)
	copy(k.peer[:], to)
	return s, true
}

// untagged is a frame from the EtherType behind its VLAN tags on.
func untagged(frame []byte) (vlan uint16, p []byte) {
	const addresses = 12
	p = frame[min(len(frame), platform.FrameHeaderBytes+addresses):]
	for len(p) >= 4 && (be.Uint16(p) == 0x8100 || be.Uint16(p) == 0x88a8) {
		vlan, p = be.Uint16(p[2:])&0xfff, p[4:]
	}
	return vlan, p
}

// packet reads an EtherType and the IP packet behind it. The payload is without Ethernet's padding. Of a packet in fragments only the first one has any.
func packet(p []byte) (protocol byte, from, to, payload []byte) {
	if len(p) < 2+ipv4Header {
		return 0, nil, nil, nil
	}
	var header, total int
	switch ether, ip := be.Uint16(p), p[2:]; {
	case ether == etherIPv4 && be.Uint16(ip[6:])&0x1fff == 0:
		protocol, from, to, header, total = ip[9], ip[12:16], ip[16:20], int(ip[0]&15)*4, int(be.Uint16(ip[2:]))
		if total == 0 { // Windows leaves it to the card that cuts segments
			total = len(ip)
		}
	case ether == etherIPv6 && len(ip) >= ipv6Header:
		protocol, from, to, header, total = ip[6], ip[8:24], ip[24:40], ipv6Header, ipv6Header+int(be.Uint16(ip[4:]))
		if total == ipv6Header {
			total = len(ip)
		}
	}
	if header < ipv4Header || total < header || 2+total > len(p) {
		return 0, nil, nil, nil
	}
	return protocol, from, to, p[2+header : 2+total]
}

// options yields the kind and the value of each TCP option.
func (s *segment) options() iter.Seq2[byte, []byte] {
	const end, nothing = 0, 1
	return func(yield func(byte, []byte) bool) {
		for o := s.header[tcpHeader:]; len(o) >= 2 && o[0] != end; {
			n := 1
			if o[0] != nothing {
				if n = int(o[1]); n < 2 || n > len(o) || !yield(o[0], o[2:n]) {
					return
				}
			}
			o = o[n:]
		}
	}
}

// stamps are the sender's timestamp and the one that it echoes; nil: it has none.
func (s *segment) stamps() []byte {
	for kind, value := range s.options() {
		if kind == optionStamps && len(value) == 8 {
			return value
		}
	}
	return nil
}

// shift adds to the receiver's sequence numbers and to its timestamp, wherever the frame echoes them.
func (s *segment) shift(sequence, stamp uint32) {
	add := func(p []byte, n uint32) { be.PutUint32(p, be.Uint32(p)+n) }
	was := sum(s.header)
	add(s.header[8:], sequence)
	if stamps := s.stamps(); stamps != nil {
		add(stamps[4:], stamp)
	}
	for kind, value := range s.options() {
		for ; kind == optionSACK && len(value) >= 4; value = value[4:] {
			add(value, sequence)
		}
	}
	if !s.unsummed { // RFC 1624: a checksum that was wrong stays so
		at := s.header[checksumAt:]
		be.PutUint16(at, ^fold(uint32(^be.Uint16(at))+uint32(^was)+uint32(sum(s.header))))
	}
}

// sum is the one's complement sum of an even number of bytes.
func sum(p []byte) uint16 {
	var n uint32
	for ; len(p) >= 2; p = p[2:] {
		n += uint32(be.Uint16(p))
	}
	return fold(n)
}

func fold(n uint32) uint16 {
	for n>>16 != 0 {
		n = n&0xffff + n>>16
	}
	return uint16(n)
}
