package netio

import "encoding/binary"

// A frame that never was on a cable comes without its checksum: the kernel leaves that to whoever has use for it. Programs that read
// raw frames don't know, and drop what looks damaged. These are the clients, servers and relays of DHCP, whose
// correspondents may be on the same host; all else takes the kernel's word.

// Ports of DHCP.
const (
	portDHCPServer   = 67
	portDHCPClient   = 68
	portDHCPv6Client = 546
	portDHCPv6Server = 547
)

// FinishChecksum makes the checksum of a frame from the tap, if it lacks one that a reader of raw frames looks at. h is the frame's
// header, tidied.
func (h *Header) FinishChecksum(frame []byte) {
	if h.Flags&NeedsChecksum == 0 || h.CsumOffset != UDPChecksum || h.GSO != GSONone {
		return
	}
	p := frame[HeaderBytes+int(h.CsumStart):]
	switch binary.BigEndian.Uint16(p[2:]) { // to which port
	case portDHCPClient, portDHCPServer, portDHCPv6Client, portDHCPv6Server:
	default:
		return
	}
	InsertChecksum(p, 0, UDPChecksum)
	h.Flags, h.CsumStart, h.CsumOffset = DataValid, 0, 0
}

// InsertChecksum sums p from start on, and stores the checksum in the field at the given offset, which holds the pseudo header's part until
// then. It does nothing if either lies outside of p.
func InsertChecksum(p []byte, start, field int) {
	if start > len(p) || field+2 > len(p) {
		return
	}
	sum := ^onesSum(p[start:])
	if sum == 0 && field-start == UDPChecksum {
		sum = 0xffff // RFC 768: 0 would mean that there is none
	}
	binary.BigEndian.PutUint16(p[field:], sum)
}

// onesSum is the ones' complement sum of 16-bit words (RFC 1071).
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
