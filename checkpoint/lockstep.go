package checkpoint

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Frame kinds of lockstep mode. A primary sends kindRun only if its daemon knows that the replica supports runs. A
// replica sends the others only in response to it.
const (
	kindRun frameKind = iota + 29
	kindRunOutput
	kindHalted
)

// Run immediately precedes an epoch, and asks the replica to run the guest from that epoch until the next one.
type Run struct {
	Epoch raftstate.Epoch
	Age   time.Duration // time since the epoch was captured, by which the guest's clocks have advanced
}

// RunOutput carries frames that the replica's run has sent. Frame.Epoch is the common epoch from which the run began. Like
// an Ack, it is binding: a failover must continue from that run.
type RunOutput struct{ Frames []Frame }

// Halted reports that the run from epoch Common will send no more output, and that the next epoch should follow
// immediately.
type Halted struct {
	Common raftstate.Epoch
	// Failed is set if the replica's host is the cause, so that the next run is unlikely to do better.
	Failed bool
	Why    string
}

func (*Run) kind() frameKind       { return kindRun }
func (*RunOutput) kind() frameKind { return kindRunOutput }
func (*Halted) kind() frameKind    { return kindHalted }

func appendLockstepMessage(b []byte, m Message) ([]byte, error) {
	le := binary.LittleEndian
	switch m := m.(type) {
	case *Run:
		b = le.AppendUint64(le.AppendUint64(b, uint64(m.Epoch)), uint64(m.Age))
	case *RunOutput:
		return appendFrames(b, m.Frames)
	case *Halted:
		b = appendString(append(le.AppendUint64(b, uint64(m.Common)), boolByte(m.Failed)), m.Why)
	}
	return b, nil
}

// maxAge is longer than any epoch can be in transit.
const maxAge = 24 * time.Hour

func parseLockstepMessage(k frameKind, p []byte) (Message, error) {
	c := &cursor{b: p}
	switch k {
	case kindRun:
		m := &Run{Epoch: raftstate.Epoch(c.u64()), Age: time.Duration(c.u64())}
		if m.Age < 0 || m.Age > maxAge {
			return nil, fmt.Errorf("%w: epoch %d has the invalid age %v", ErrCorrupt, m.Epoch, m.Age)
		}
		return m, c.end("run")
	case kindRunOutput:
		frames, err := parseFrames(nil, p)
		return &RunOutput{Frames: frames}, err
	}
	m := &Halted{Common: raftstate.Epoch(c.u64()), Failed: c.u8() != 0, Why: c.str()}
	return m, c.end("halted")
}
