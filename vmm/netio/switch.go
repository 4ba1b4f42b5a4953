package netio

import (
	"bytes"
	"encoding/binary"
)

// Switches act on some frames instead of forwarding them. For example, an edge port is disabled when a spanning-tree
// frame arrives (BPDU guard). The host's other guests then lose their network too, and if the guest is moved it does
// the same to the next host. So a NIC drops such frames, unless its guest is allowed to send them.
//
// LLDP and CDP pass, because they only describe the sender. So do 802.1X and VLAN and group registration, which end
// stations may use.

const (
	etherMACControl = 0x8808 // pause frames
	etherSlow       = 0x8809 // LACP and OAM
	etherLoopback   = 0x9000 // Ethernet configuration testing: a switch that receives its own disables the port
	etherLengthMax  = 1500   // up to this value, the field is the length of an LLC frame
)

// SwitchProtocol returns the protocol of an Ethernet frame that a switch acts on, or "" for any other frame.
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
	if p[0] != 0x01 { // all the group addresses below start with 0x01
		return ""
	}
	switch [6]byte(p) {
	case [6]byte{0x01, 0x80, 0xc2, 0, 0, 0x00}, [6]byte{0x01, 0x80, 0xc2, 0, 0, 0x08}: // customer bridges, provider bridges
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

// payloadOf returns the EtherType and payload of a frame, after any VLAN tags. The type is 0 if the frame is truncated.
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

// SetSwitchControl sets whether the NIC may send switch control frames. It may be called from any goroutine.
func (n *Port) SetSwitchControl(allowed bool) { n.switchControl.Store(allowed) }

// refuses reports whether the NIC must drop a frame, which starts with its header, and counts it if so.
func (n *Port) refuses(frame []byte) bool {
	if n.switchControl.Load() {
		return false
	}
	protocol := SwitchProtocol(frame[HeaderBytes:])
	if protocol == "" {
		return false
	}
	n.refusedLast.Store(new(protocol)) // a copy, so that protocol doesn't escape for every frame
	n.refused.Add(1)
	return true
}

// Refused returns how many switch control frames the NIC has dropped, and the protocol of the last one. It may be
// called from any goroutine.
func (n *Port) Refused() (frames uint64, protocol string) {
	frames = n.refused.Load()
	if last := n.refusedLast.Load(); last != nil {
		protocol = *last
	}
	return frames, protocol
}
