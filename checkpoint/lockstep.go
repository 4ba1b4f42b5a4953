package checkpoint

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The kinds of lockstep. A primary sends the first only to a replica of which its daemon knows that it can run, and a replica the others only in answer to
// that.
const (
	kindRun frameKind = iota + 29
	kindSaid
	kindHalted
)

// Run comes right before an epoch, and asks the replica to run the guest from there, until the next epoch.
type Run struct {
	Epoch raftstate.Epoch
	Age   time.Duration // since the epoch was captured: the guest's clocks are that much further by now
}

// Said carries frames that the replica's run has sent. Frame.Epoch is the common state, from which the run began. They bind the replica as an Ack does.
type Said struct{ Frames []Frame }

// Halted says that the run from a common state says nothing more, and that the next epoch should come at once.
type Halted struct {
	Common raftstate.Epoch
	// Failed says that the cause lies with the replica's host: the next run would hardly do better.
	Failed bool
	Why    string
}

func (*Run) kind() frameKind    { return kindRun }
func (*Said) kind() frameKind   { return kindSaid }
func (*Halted) kind() frameKind { return kindHalted }

func appendLockstepMessage(b []byte, m Message) ([]byte, error) {
	le := binary.LittleEndian
	switch m := m.(type) {
	case *Run:
		b = le.AppendUint64(le.AppendUint64(b, uint64(m.Epoch)), uint64(m.Age))
	case *Said:
		return appendFrames(b, m.Frames)
	case *Halted:
		b = appendString(append(le.AppendUint64(b, uint64(m.Common)), boolByte(m.Failed)), m.Why)
	}
	return b, nil
}

// maxAge is more than an epoch can be on its way.
const maxAge = 24 * time.Hour

func parseLockstepMessage(k frameKind, p []byte) (Message, error) {
	c := &cursor{b: p}
	switch k {
	case kindRun:
		m := &Run{Epoch: raftstate.Epoch(c.u64()), Age: time.Duration(c.u64())}
		if m.Age < 0 || m.Age > maxAge {
			return nil, fmt.Errorf("%w: epoch %d is said to be %v old", ErrCorrupt, m.Epoch, m.Age)
		}
		return m, c.end("run")
	case kindSaid:
		frames, err := parseFrames(nil, p)
		return &Said{Frames: frames}, err
	}
	m := &Halted{Common: raftstate.Epoch(c.u64()), Failed: c.u8() != 0, Why: c.str()}
	return m, c.end("halted")
}
