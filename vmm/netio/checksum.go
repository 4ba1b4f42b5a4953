package netio

import "encoding/binary"

// A frame that originates on this host arrives without its checksum, which the kernel leaves to the consumer. Software
// that reads raw frames doesn't know this, and drops them as corrupt. That affects DHCP clients, servers and relays,
// whose peers may be on the same host. Everything else trusts the kernel's checksum status.

// Ports of DHCP.
const (
	portDHCPServer   = 67
	portDHCPClient   = 68
	portDHCPv6Client = 546
	portDHCPv6Server = 547
)

// FinishChecksum computes the missing checksum of a DHCP frame from the tap. h is the frame's normalized header.
func (h *Header) FinishChecksum(frame []byte) {
	if h.Flags&NeedsChecksum == 0 || h.CsumOffset != UDPChecksum || h.GSO != GSONone {
		return
	}
	p := frame[HeaderBytes+int(h.CsumStart):]
	switch binary.BigEndian.Uint16(p[2:]) { // destination port
	case portDHCPClient, portDHCPServer, portDHCPv6Client, portDHCPv6Server:
	default:
		return
	}
	InsertChecksum(p, 0, UDPChecksum)
	h.Flags, h.CsumStart, h.CsumOffset = DataValid, 0, 0
}

// InsertChecksum sums p[start:] and stores the checksum at offset field, which must hold the pseudo-header sum. It does
// nothing if either offset is outside p.
func InsertChecksum(p []byte, start, field int) {
	if start > len(p) || field+2 > len(p) {
		return
	}
	sum := ^onesSum(p[start:])
	if sum == 0 && field-start == UDPChecksum {
		sum = 0xffff // RFC 768: 0 means no checksum
	}
	binary.BigEndian.PutUint16(p[field:], sum)
}

// onesSum returns the ones' complement sum of 16-bit words (RFC 1071).
func onesSum(p []byte) uint16 {
	var s uint64
	for ; len(p) >= 2; p = p[2:] {
		s += uint64(binary.BigEndian.Uint16(p))
	}
	if len(p) == 1 {
		s += uint64(p[0]) << 8
	}
	for s > 0xffff {
		s = s>>16 + s&0xffff
	}
	return uint16(s)
}
