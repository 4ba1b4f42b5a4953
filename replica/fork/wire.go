package fork

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// Snapshot is the state that a fork starts from, apart from memory and disks.
type Snapshot struct {
	Epoch   raftstate.Epoch `json:"epoch"`
	State   []byte          `json:"state"`             // for vmm.Machine.LoadState
	Arrived time.Duration   `json:"arrived"`           // when the epoch arrived, on the replica's clock
	Sizes   []int64         `json:"sizes"`             // of the volumes, in bytes
	Tracked bool            `json:"tracked,omitempty"` // see Origin.Track
	// DisksOnly is true if the replica is a mirror: the fork has no memory and no State.
	DisksOnly bool `json:"disks_only,omitempty"`
}

// The volumes are the guest's memory, followed by its disks in order.
const (
	memoryVolume = 0
	firstDisk    = 1
)

// request is a read, which is the only message that a fork can send. Numbers are little-endian.
type request struct {
	Volume, Bytes uint32
	Offset        int64
}

func (r request) isWithin(sizes []int64) bool {
	return r.Volume < uint32(len(sizes)) && r.Bytes <= piece && r.Offset >= 0 && r.Offset <= sizes[r.Volume]-int64(r.Bytes)
}

func (r request) refusal() error {
	return fmt.Errorf("the fork asks for %d bytes at %d of volume %d, which it can't have", r.Bytes, r.Offset, r.Volume)
}

// header precedes each message from an origin.
type header struct{ Kind, Bytes uint32 }

// The kinds of messages, and what follows their header.
const (
	msgSnapshot = iota + 1 // a Snapshot as JSON; it comes first
	msgData                // the requested bytes
	msgZeros               // nothing: the requested bytes are all zero
	msgDropped             // the reason as text; it may come at any time, and is the last message
)

const (
	// piece is the largest read, in bytes.
	piece = 256 << 10
	// maxMessageBytes bounds what follows a header. A machine's state takes a few kB per vCPU.
	maxMessageBytes = 64 << 20
)

// writeData answers a request.
func writeData(w io.Writer, p []byte) error {
	if blockfile.IsZero(p) {
		return writeMessage(w, msgZeros, nil)
	}
	return writeMessage(w, msgData, p)
}

func writeMessage(w io.Writer, kind uint32, body []byte) error {
	if err := binary.Write(w, binary.LittleEndian, header{kind, uint32(len(body))}); err != nil || len(body) == 0 {
		return err
	}
	_, err := w.Write(body)
	return err
}
