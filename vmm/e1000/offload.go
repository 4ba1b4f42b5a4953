package e1000

import "github.com/pollux-ha/pollux/vmm/netio"

// offloadContext is a queue's last context descriptor. It gives the checksum positions and the segment size.
type offloadContext [descriptorBytes]byte

// apply inserts a packet's checksums. Segmentation is left to the host, by the header that it returns.
func (c *offloadContext) apply(p []byte, first, last *txDescriptor) (h netio.Header, ok bool) {
	const ipChecksum, transportChecksum = 1 << 0, 1 << 1
	switch options := first[13]; {
	case !first.has(txExtended):
		if last.has(txChecksum) {
			netio.InsertChecksum(p, int(last[13]), int(last[10]))
		}
	case first.has(txSegment):
		return c.segment(p)
	default:
		if options&transportChecksum != 0 {
			netio.InsertChecksum(through(p, le.Uint16(c[6:])), int(c[4]), int(c[5]))
		}
		if at := int(c[1]); options&ipChecksum != 0 && at+2 <= len(p) {
			clear(p[at : at+2])
			netio.InsertChecksum(through(p, le.Uint16(c[2:])), int(c[0]), at)
		}
	}
	return h, true
}

// through cuts a packet after a checksum's last byte; 0 is the packet's end.
func through(p []byte, last uint16) []byte {
	if last == 0 {
		return p
	}
	return p[:min(len(p), int(last)+1)]
}

// segment fills in the lengths that drivers leave out of a large TCP packet: in the IP header, and in the pseudo
// header's sum.
func (c *offloadContext) segment(p []byte) (h netio.Header, ok bool) {
	const ipv4Bytes, ipv6Bytes, ipv4Checksum, congestionReduced = 20, 40, 10, 0x80
	ipAt, tcpAt := int(c[0]), int(c[4])
	if ipAt+ipv4Bytes > tcpAt || tcpAt+netio.TCPHeaderMin > len(p) || len(p)-ipAt > 0xffff || int(c[5]) != tcpAt+netio.TCPChecksum {
		return h, false
	}
	ip, tcp := p[ipAt:], p[tcpAt:]
	h = netio.Header{Flags: netio.NeedsChecksum, GSO: netio.GSOTCPv4, Segment: le.Uint16(c[14:]), CsumStart: uint16(tcpAt), CsumOffset: netio.TCPChecksum}
	if ip[0]>>4 == 6 {
		h.GSO = netio.GSOTCPv6
		be.PutUint16(ip[4:], uint16(len(ip)-ipv6Bytes))
	} else {
		be.PutUint16(ip[2:], uint16(len(ip)))
		be.PutUint16(ip[ipv4Checksum:], 0)
		netio.InsertChecksum(p[:tcpAt], ipAt, ipAt+ipv4Checksum)
	}
	sum := uint32(be.Uint16(tcp[netio.TCPChecksum:])) + uint32(len(tcp))
	be.PutUint16(tcp[netio.TCPChecksum:], uint16(sum+sum>>16))
	if len(tcp)-int(tcp[12]>>4)*4 <= int(h.Segment) {
		h.GSO = netio.GSONone
	} else if tcp[13]&congestionReduced != 0 {
		h.GSO |= netio.GSOECN
	}
	return h, true
}
