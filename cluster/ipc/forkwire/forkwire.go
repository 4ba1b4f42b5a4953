// Package forkwire is the protocol by which a fork (package fork) reads from its origin: a replica, or a daemon with standby disks.
package forkwire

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
	MemoryVolume = 0
	FirstDisk    = 1
)

// Request is a read, which is the only message that a fork can send. Numbers are little-endian.
type Request struct {
	Volume, Bytes uint32
	Offset        int64
}

// IsWithin reports whether volumes of these sizes have the requested bytes.
func (r Request) IsWithin(sizes []int64) bool {
	return r.Volume < uint32(len(sizes)) && r.Bytes <= MaxReadBytes && r.Offset >= 0 && r.Offset <= sizes[r.Volume]-int64(r.Bytes)
}

// Refusal returns the error for a request that is not answered.
func (r Request) Refusal() error {
	return fmt.Errorf("the fork asks for %d bytes at %d of volume %d, which it can't have", r.Bytes, r.Offset, r.Volume)
}

// Header precedes each message from an origin.
type Header struct{ Kind, Bytes uint32 }

// The kinds of messages, and what follows their header.
const (
	KindSnapshot = iota + 1 // a Snapshot as JSON; it comes first
	KindData                // the requested bytes
	KindZeros               // nothing: the requested bytes are all zero
	KindDropped             // the reason as text; it may come at any time, and is the last message
)

const (
	// MaxReadBytes is the largest read, in bytes.
	MaxReadBytes = 256 << 10
	// MaxMessageBytes bounds what follows a header. A machine's state takes a few kB per vCPU.
	MaxMessageBytes = 64 << 20
)

// WriteData answers a request.
func WriteData(w io.Writer, p []byte) error {
	if blockfile.IsZero(p) {
		return WriteMessage(w, KindZeros, nil)
	}
	return WriteMessage(w, KindData, p)
}

// WriteMessage sends a message of an origin.
func WriteMessage(w io.Writer, kind uint32, body []byte) error {
	if err := binary.Write(w, binary.LittleEndian, Header{kind, uint32(len(body))}); err != nil || len(body) == 0 {
		return err
	}
	_, err := w.Write(body)
	return err
}
