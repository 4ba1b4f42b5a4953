package netio

import (
	"bytes"
	"encoding/binary"
)

// Switches act upon some frames instead of passing them on: a port that expects no switch behind it is disabled when a
// spanning-tree frame arrives (BPDU guard). The host's other guests lose their network with it, and a guest that is then
// moved does the same to the next host. A card therefore drops such frames, unless its guest is allowed to take part.
//
// What only describes the sender passes: LLDP and CDP; so do 802.1X and the registration of VLANs and groups, which are an end
// station's right.

const (
	etherMACControl = 0x8808 // pause frames
	etherSlow       = 0x8809 // LACP and OAM
	etherLoopback   = 0x9000 // Ethernet configuration testing: a switch that gets its own back disables the port
	etherLengthMax  = 1500   // up to there it is the length of an LLC frame
)

// SwitchProtocol names the protocol if an Ethernet frame is one that a switch acts upon; "": it is not.
func SwitchProtocol(p []byte) string {
	ether, payload := payloadOf(p)
	switch ether {
	case etherMACControl:
		return "Ethernet pause"
	case etherSlow:
		return "LACP"
	case etherLoopback:
		return "loop detection"
	}
	if p[0] != 0x01 { // all that follow are group addresses that begin so
		return ""
	}
	switch [6]byte(p) {
	case [6]byte{0x01, 0x80, 0xc2, 0, 0, 0x00}, [6]byte{0x01, 0x80, 0xc2, 0, 0, 0x08}: // of customers' bridges, of providers'
		return "spanning tree"
	case [6]byte{0x01, 0x80, 0xc2, 0, 0, 0x01}:
		return "Ethernet pause"
	case [6]byte{0x01, 0x80, 0xc2, 0, 0, 0x02}:
		return "LACP"
	case [6]byte{0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcd}, [6]byte{0x01, 0x00, 0x0c, 0xcd, 0xcd, 0xcd}, [6]byte{0x01, 0x00, 0x0c, 0xcd, 0xcd, 0xce}:
		return "spanning tree (PVST)"
	case [6]byte{0x01, 0x00, 0x0c, 0xcd, 0xcd, 0xd0}:
		return "Cisco protocol tunnel"
	case [6]byte{0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcc}: // shared by CDP with VTP, DTP, PAgP and UDLD
		if ether > etherLengthMax || !bytes.HasPrefix(payload, []byte{0xaa, 0xaa, 0x03, 0x00, 0x00, 0x0c, 0x20, 0x00}) {
			return "Cisco trunk control"
		}
	}
	return ""
}

// payloadOf is what an Ethernet frame carries inside of its VLAN tags. A frame that ends before that has type 0.
func payloadOf(p []byte) (ether uint16, payload []byte) {
	at := FrameMin
	for {
		if at > len(p) {
			return 0, nil
		}
		ether = binary.BigEndian.Uint16(p[at-2:])
		if ether != 0x8100 && ether != 0x88a8 {
			return ether, p[at:]
		}
		at += 4
	}
}

// SetSwitchControl says whether frames for switches may leave the card. It may be called from any goroutine.
func (n *Port) SetSwitchControl(allowed bool) { n.switchControl.Store(allowed) }

// refuses says whether a frame, header first, may not leave the card, and counts it then.
func (n *Port) refuses(frame []byte) bool {
	if n.switchControl.Load() {
		return false
	}
	protocol := SwitchProtocol(frame[HeaderBytes:])
	if protocol == "" {
		return false
	}
	n.refusedLast.Store(new(protocol)) // a copy, or each frame would allocate one
	n.refused.Add(1)
	return true
}

// Refused is how many frames for switches the card has dropped, and the protocol of the last one. It may be called from any goroutine.
func (n *Port) Refused() (frames uint64, protocol string) {
	frames = n.refused.Load()
	if last := n.refusedLast.Load(); last != nil {
		protocol = *last
	}
	return frames, protocol
}
