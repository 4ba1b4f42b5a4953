package ipc

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"golang.org/x/sys/unix"
)

// Gap is the interval of a failover or switchover in which no host received the guest's frames, on the host's
// CLOCK_BOOTTIME.
type Gap struct {
	From time.Duration `json:"from"` // the previous primary's last message
	To   time.Duration `json:"to"`   // from here on, the guest receives what reaches its taps
	Forwarded
}

// Forwarded identifies the last frames that the previous primary has forwarded on the stream. The guest has those, and
// needs the others that have reached its old tap.
type Forwarded struct {
	// Since is the time from which frames are left in that tap if the guest kept up with its input.
	Since time.Duration `json:"since,omitempty"`
	// Recent lists all frames forwarded since then, and Earlier some before. A slow guest's backlog begins among those.
	Recent  []FrameID `json:"forwarded,omitempty"`
	Earlier []FrameID `json:"earlier,omitempty"`
}

// FrameID is a checksum that identifies an Ethernet frame among those of a short interval.
type FrameID uint32

// frameIDBytes is how much of a frame its ID covers. The headers in it have the length and the sequence numbers.
const frameIDBytes = 256

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// IdentifyFrame returns the ID of an Ethernet frame. It skips the addresses and VLAN tags, because a NIC in a VLAN
// removes the tag.
func IdentifyFrame(frame []byte) FrameID {
	const addressBytes, tagBytes = 12, 4
	p := frame[min(addressBytes, len(frame)):]
	for len(p) > tagBytes && binary.BigEndian.Uint16(p) == unix.ETH_P_8021Q {
		p = p[tagBytes:]
	}
	return FrameID(crc32.Checksum(p[:min(frameIDBytes, len(p))], castagnoli))
}
