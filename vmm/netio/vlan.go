package netio

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// A NIC with a VLAN is an access port. The tag is added when a frame is written to the tap and removed when one is
// read, so everything else (checkpoints, lockstep, forks) sees the frames as the guest does.

const (
	etherTypeAt = 12 // offset in an Ethernet frame, and of its first tag
	tagSize     = 4
	etherVLAN   = 0x8100
	vlanIDMask  = 0x0fff
)

// UntaggedOnly in place of a VLAN makes the NIC an access port of the untagged network, whose ID on the wire is 0.
const UntaggedOnly = vlanIDMask + 1

// isTag reports whether an EtherType begins a VLAN tag: 802.1Q, 802.1ad, or one of the older types for stacked tags.
func isTag(ether uint16) bool {
	return ether == etherVLAN || ether == 0x88a8 || ether == 0x9100 || ether == 0x9200 || ether == 0x9300
}

// hasTag reports whether a frame, with its virtio header, is tagged.
func hasTag(frame []byte) bool {
	return len(frame) >= HeaderBytes+FrameMin && isTag(binary.BigEndian.Uint16(frame[HeaderBytes+etherTypeAt:]))
}

// singleTag returns the control information of an Ethernet frame that has exactly one tag, of 802.1Q.
func singleTag(p []byte) (tci uint16, ok bool) {
	be := binary.BigEndian
	if len(p) < FrameMin+tagSize || be.Uint16(p[etherTypeAt:]) != etherVLAN || isTag(be.Uint16(p[etherTypeAt+tagSize:])) {
		return 0, false
	}
	return be.Uint16(p[etherTypeAt+2:]), true
}

// SetVLAN puts the NIC into a VLAN, or limits it to UntaggedOnly; with 0 frames pass unchanged. It may be called from
// any goroutine.
func (n *Port) SetVLAN(id uint16) {
	if n.vlan.Swap(uint32(id)) != uint32(id) {
		n.addresses.forget()
	}
}

// VLAN returns the NIC's VLAN, or 0. It may be called from any goroutine.
func (n *Port) VLAN() uint16 { return uint16(n.vlan.Load()) }

// tagPrefix is the tagged replacement for the start of a frame: virtio header, addresses and tag.
type tagPrefix [HeaderBytes + etherTypeAt + tagSize]byte

// tag fills in the prefix for a checked frame, and returns the rest of the frame. The frame is not modified, since it
// may be sent again. A priority tag (VLAN ID 0) keeps its priority and gets the ID. Frames with any other tag are
// refused.
func (t *tagPrefix) tag(frame []byte, id uint16) (rest []byte, ok bool) {
	const at = HeaderBytes + etherTypeAt
	be, h := binary.BigEndian, ParseHeader(frame)
	copy(t[:], frame[:at])
	if rest = frame[at:]; isTag(be.Uint16(rest)) {
		tci, single := singleTag(frame[HeaderBytes:])
		// The kernel would write an offloaded checksum over the tag.
		if !single || tci&vlanIDMask != 0 || h.Flags&NeedsChecksum != 0 && h.CsumStart < FrameMin+tagSize {
			return nil, false
		}
		id, rest = id|tci, rest[tagSize:]
	} else if h.Flags&NeedsChecksum != 0 {
		if h.CsumStart += tagSize; h.CsumStart < tagSize {
			return nil, false
		}
		if h.Length != 0 {
			h.Length += tagSize
		}
		h.Put(t[:])
	}
	be.PutUint16(t[at:], etherVLAN)
	be.PutUint16(t[at+2:], id)
	return rest, true
}

// untag removes the tag from a frame of the VLAN, in place. It returns nil for frames of other networks, and for
// stacked tags.
func untag(frame []byte, id uint16) []byte {
	if len(frame) < HeaderBytes {
		return nil
	}
	if id == UntaggedOnly && !hasTag(frame) {
		return frame
	}
	if tci, single := singleTag(frame[HeaderBytes:]); !single || tci&vlanIDMask != id&vlanIDMask {
		return nil
	}
	h := ParseHeader(frame)
	if h.Flags&NeedsChecksum != 0 {
		if h.CsumStart < FrameMin+tagSize {
			return nil
		}
		h.CsumStart -= tagSize
	}
	copy(frame[HeaderBytes+tagSize:], frame[HeaderBytes:HeaderBytes+etherTypeAt])
	frame = frame[tagSize:]
	h.Put(frame)
	return frame
}

// writeFrame writes a checked frame to a queue of the tap, tagged if the NIC has a VLAN.
func (n *Port) writeFrame(fd int, frame []byte) (err error) {
	id := n.VLAN()
	if id == 0 || id == UntaggedOnly && !hasTag(frame) {
		_, err = unix.Write(fd, frame)
		return err
	}
	var prefix tagPrefix
	if rest, ok := prefix.tag(frame, id&vlanIDMask); ok {
		_, err = unix.Writev(fd, [][]byte{prefix[:], rest})
	}
	return err
}
