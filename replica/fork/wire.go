package fork

import (
	"encoding/binary"
	"io"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Moment is what a fork is of, without its memory and its disks.
type Moment struct {
	Epoch   raftstate.Epoch `json:"epoch"`
	State   []byte          `json:"state"`             // for vmm.Machine.LoadState
	Arrived time.Duration   `json:"arrived"`           // when the epoch did, on the replica's clock
	Sizes   []int64         `json:"sizes"`             // of the volumes, in bytes
	Tracked bool            `json:"tracked,omitempty"` // see Origin.Track
	// DisksOnly says that the replica is a mirror: the fork has no memory and no State.
	DisksOnly bool `json:"disks_only,omitempty"`
}

// Volumes are the guest's memory, and behind it the disks in their order.
const (
	memoryVolume = 0
	firstDisk    = 1
)

// request is all that a fork can say: it wants to read. Numbers are little-endian.
type request struct {
	Volume, Bytes uint32
	Offset        int64
}

// header stands before each thing that an origin says.
type header struct{ Kind, Bytes uint32 }

// The kinds of headers, and what follows them.
const (
	saysMoment  = iota + 1 // a Moment as JSON; it comes first
	saysData               // the bytes that were asked for
	saysZeros              // nothing: these bytes are all zero
	saysDropped            // the reason in words; it comes last, and at any time
)

const (
	// piece is the most that is read at once, in bytes.
	piece = 256 << 10
	// saidMax bounds what follows a header, in bytes. The state of a machine takes some kB for each vCPU.
	saidMax = 64 << 20
)

func say(w io.Writer, kind uint32, body []byte) error {
	if err := binary.Write(w, binary.LittleEndian, header{kind, uint32(len(body))}); err != nil || len(body) == 0 {
		return err
	}
	_, err := w.Write(body)
	return err
}
