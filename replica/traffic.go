package replica

import (
	"errors"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/fork"
)

// errUnheard is the reason why a fork's record of the guest's traffic is incomplete.
var errUnheard = errors.New("the replica has not got all frames that the guest has received: they came too fast, or the stream was interrupted")

// received handles frames that the guest's NICs received on the primary.
func (x *session) received(m *checkpoint.Received) {
	x.s.runs.Give(m.Frames) // first, because a reply may depend on it
	x.s.image.received(m.Frames)
	x.tellFork(fork.Received, m.Frames)
	if m.Full() {
		x.missFrames()
	}
}

// tellFork passes frames to the fork that is recording the guest's traffic, if any.
func (x *session) tellFork(way fork.Way, frames []checkpoint.Frame) {
	if t := x.s.fork.Load().Traffic(); t != nil {
		t.Add(way, frames, x.s.cfg.Clock())
	}
}

// missFrames records that the primary may have failed to forward some of the frames received so far.
func (x *session) missFrames() {
	x.s.image.miss()
	x.s.fork.Load().Traffic().Cut(errUnheard)
}

// beginTraffic passes a newly started fork the frames that arrived ahead of their epochs.
func (x *session) beginTraffic(t *fork.Traffic) {
	i := x.s.image
	if i.Epoch < i.missing {
		t.Cut(errUnheard)
	}
	t.Add(fork.Received, i.Received, i.Arrived)
}
