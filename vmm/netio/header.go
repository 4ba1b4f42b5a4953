package netio

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Header is struct virtio_net_hdr (section 5.1.6), which a driver or tap prepends to a frame.
type Header struct {
	Flags, GSO                                      uint8
	Length, Segment, CsumStart, CsumOffset, Buffers uint16
}

const (
	NeedsChecksum = 1 // VIRTIO_NET_HDR_F_NEEDS_CSUM: to be computed from CsumStart
	DataValid     = 2 // VIRTIO_NET_HDR_F_DATA_VALID: already verified

	GSONone  = 0
	GSOTCPv4 = 1
	GSOUDP   = 3 // fragments
	GSOTCPv6 = 4
	GSOUDPL4 = 5    // datagrams
	GSOECN   = 0x80 // with a TCP type: the first segment has CWR

	TCPHeaderMin, TCPChecksum = 20, 16
	UDPHeader, UDPChecksum    = 8, 6

	// SegmentMin is a lower bound on TCP segment sizes (Linux: 48 bytes, of which up to 40 are options). A 64 KiB frame
	// split into one-byte segments would cost the host a segment's work per byte. Frames from the wire are exempt,
	// because they may have been coalesced from smaller segments.
	SegmentMin   = 8
	maxDatagrams = 128 // Linux: UDP_MAX_SEGMENTS
	gsoByFrags   = 0xffff

	etherIPv4 = 0x0800
	etherIPv6 = 0x86dd
)

// errHeader means that a header is inconsistent with its frame.
var errHeader = errors.New("the frame's header is malformed")

// ParseHeader parses the header of a frame, which must be long enough to have one.
func ParseHeader(frame []byte) Header {
	le := binary.LittleEndian
	return Header{
		Flags: frame[0], GSO: frame[1], Length: le.Uint16(frame[2:]), Segment: le.Uint16(frame[4:]),
		CsumStart: le.Uint16(frame[6:]), CsumOffset: le.Uint16(frame[8:]), Buffers: le.Uint16(frame[BuffersAt:]),
	}
}

// Put writes h to the start of frame.
func (h *Header) Put(frame []byte) {
	le := binary.LittleEndian
	frame[0], frame[1] = h.Flags, h.GSO
	le.PutUint16(frame[2:], h.Length)
	le.PutUint16(frame[4:], h.Segment)
	le.PutUint16(frame[6:], h.CsumStart)
	le.PutUint16(frame[8:], h.CsumOffset)
	le.PutUint16(frame[BuffersAt:], h.Buffers)
}

// CheckFrame returns an error unless frame, which starts with its header, is normalized and may be written to a tap.
// minSegment is the smallest allowed TCP segment size.
func CheckFrame(frame []byte, minSegment int) (Header, error) {
	if len(frame) < HeaderBytes+FrameMin || len(frame) > platform.MaxFrameBytes {
		return Header{}, fmt.Errorf("%d bytes: %w", len(frame), errHeader)
	}
	h := ParseHeader(frame)
	normalized := h
	if err := normalized.Normalize(frame, minSegment); err != nil {
		return h, err
	}
	if normalized != h {
		return h, fmt.Errorf("header %+v: %w", h, errHeader)
	}
	return h, nil
}

// Normalize validates h against its frame and converts it to the canonical form used outside the guest: unused fields
// are 0, and Length, which is only the sender's hint, is the true length of the protocol headers. It accepts what the
// kernel's virtio_net_hdr_to_skb accepts.
func (h *Header) Normalize(frame []byte, minSegment int) error {
	p := frame[HeaderBytes:]
	h.Length = 0
	h.Flags &= NeedsChecksum | DataValid
	if h.Flags&NeedsChecksum == 0 {
		h.CsumStart, h.CsumOffset = 0, 0
		if h.GSO != GSONone {
			return fmt.Errorf("segments of kind %#x without a checksum: %w", h.GSO, errHeader)
		}
	} else if end := int(h.CsumStart) + int(h.CsumOffset) + 2; h.CsumStart < FrameMin || end > len(p) {
		return fmt.Errorf("a checksum from %d on, at %d, in %d bytes: %w", h.CsumStart, h.CsumOffset, len(p), errHeader)
	}
	if h.GSO == GSONone {
		h.Segment = 0
		return nil
	}
	return h.normalizeSegments(p, minSegment)
}

func (h *Header) normalizeSegments(p []byte, minSegment int) error {
	start := int(h.CsumStart)
	transport, offset := UDPHeader, UDPChecksum
	version := 4
	switch h.GSO {
	case GSOTCPv6, GSOTCPv6 | GSOECN:
		version = 6
		fallthrough
	case GSOTCPv4, GSOTCPv4 | GSOECN:
		transport, offset = TCPHeaderMin, TCPChecksum
		if start+TCPHeaderMin <= len(p) {
			transport = max(transport, int(p[start+12]>>4)*4)
		}
	case GSOUDP:
		version = 0 // either
	case GSOUDPL4:
		version, minSegment = 0, 1
	default:
		return fmt.Errorf("segments of kind %#x: %w", h.GSO, errHeader)
	}
	if int(h.CsumOffset) != offset || start+transport > len(p) {
		return fmt.Errorf("segments of kind %#x with a checksum from %d on, at %d, in %d bytes: %w", h.GSO, start, h.CsumOffset, len(p), errHeader)
	}
	if int(h.Segment) < minSegment || h.Segment == gsoByFrags || h.GSO == GSOUDPL4 && len(p)-start-transport > int(h.Segment)*maxDatagrams {
		return fmt.Errorf("segments of %d bytes, of %d: %w", h.Segment, len(p), errHeader)
	}
	if !carries(p, start, version) {
		return fmt.Errorf("segments of kind %#x in no such packet: %w", h.GSO, errHeader)
	}
	h.Length = uint16(start + transport)
	return nil
}

// carries reports whether an Ethernet frame can be an IP packet of the given version (0 for either) whose transport
// header begins at start. Other protocols, such as PPPoE, are not inspected.
func carries(p []byte, start, version int) bool {
	ether, payload := payloadOf(p)
	at := len(p) - len(payload)
	switch ether {
	case etherIPv4:
		return version != 6 && start >= at+20
	case etherIPv6:
		return version != 4 && start >= at+40
	}
	return payload != nil // nil if the frame ends within its VLAN tags
}
