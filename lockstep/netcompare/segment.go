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
	// firstEphemeral is the start of Linux's ephemeral port range. That of Windows starts higher.
	firstEphemeral = 32768
)

var be = binary.BigEndian

// key identifies a flow, in both directions.
type key struct {
	nic                   uint8
	udp                   bool
	vlan                  uint16 // the innermost
	guest, peer           [16]byte
	localPort, remotePort uint16
}

// port returns the flow's service port: the guest's, unless the guest appears to be the client.
func (k *key) port() uint16 {
	if k.localPort >= firstEphemeral && k.remotePort < firstEphemeral {
		return k.remotePort
	}
	return k.localPort
}

// segment is a TCP segment or a UDP datagram. Its slices point into the frame.
type segment struct {
	key                 key
	sequence, ackNumber uint32
	flags               byte
	window              uint16
	header, data        []byte
	checksumPending     bool // the checksum is left to offload
}

// parse parses a frame that starts with package platform's header. sent is true if the guest sends it, and false if it
// receives it.
func parse(nic uint8, frame []byte, sent bool) (s segment, known bool) {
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
		s.sequence, s.ackNumber, s.flags, s.window = be.Uint32(p[4:]), be.Uint32(p[8:]), p[13], be.Uint16(p[14:])
		s.header, s.data = p[:n], p[n:]
	default:
		return s, false
	}
	k := &s.key
	k.nic, k.vlan, s.checksumPending = nic, vlan, frame[0]&needsChecksum != 0
	if k.localPort, k.remotePort = be.Uint16(p), be.Uint16(p[2:]); !sent {
		k.localPort, k.remotePort, from, to = k.remotePort, k.localPort, to, from
	}
	copy(k.guest[:], from)
	copy(k.peer[:], to)
	return s, true
}

// untagged returns the innermost VLAN ID, and the frame from the EtherType after its VLAN tags.
func untagged(frame []byte) (vlan uint16, p []byte) {
	const addresses = 12
	p = frame[min(len(frame), platform.FrameHeaderBytes+addresses):]
	for len(p) >= 4 && (be.Uint16(p) == 0x8100 || be.Uint16(p) == 0x88a8) {
		vlan, p = be.Uint16(p[2:])&0xfff, p[4:]
	}
	return vlan, p
}

// packet parses an EtherType and the IP packet after it. The payload excludes Ethernet padding. Of a fragmented packet,
// only the first fragment has a payload.
func packet(p []byte) (protocol byte, from, to, payload []byte) {
	if len(p) < 2+ipv4Header {
		return 0, nil, nil, nil
	}
	var header, total int
	switch ether, ip := be.Uint16(p), p[2:]; {
	case ether == etherIPv4 && be.Uint16(ip[6:])&0x1fff == 0:
		protocol, from, to, header, total = ip[9], ip[12:16], ip[16:20], int(ip[0]&15)*4, int(be.Uint16(ip[2:]))
		if total == 0 { // Windows leaves it to the NIC with segmentation offload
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

// stamps returns the sender's timestamp and the echoed one, or nil if the segment has none.
func (s *segment) stamps() []byte {
	for kind, value := range s.options() {
		if kind == optionStamps && len(value) == 8 {
			return value
		}
	}
	return nil
}

// shift adds offsets to the receiver's sequence numbers and timestamp, wherever the segment echoes them.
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
	if !s.checksumPending { // incremental update (RFC 1624), so a wrong checksum stays wrong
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
