package replica

import (
	"errors"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/fork"
)

// A fork is a disposable copy of the replica, in which a drill runs the guest. To compare its replies with the real
// guest's, it needs a record of the guest's network traffic. In lockstep mode, the replica's own running copy of the
// guest (a run) needs the incoming frames too.

// errFramesMissing is the reason why a fork's record of the guest's traffic is incomplete.
var errFramesMissing = errors.New("the replica has not got all frames that the guest has received: they came too fast, or the stream was interrupted")

// handleReceived handles frames that the guest's NICs received on the primary.
func (x *session) handleReceived(m *checkpoint.Received) {
	x.s.runs.Deliver(m.Frames) // first, because a reply may depend on it
	x.recordTraffic(fork.Received, m.Frames)
	x.s.image.addReceived(m.Frames, x.s.cfg.Clock())
	if m.Full() {
		x.markFramesMissing()
	}
}

// recordTraffic passes frames to the fork that is recording the guest's traffic, if any.
func (x *session) recordTraffic(kind fork.FrameKind, frames []checkpoint.Frame) {
	if t := x.s.fork.Load().Traffic(); t != nil {
		t.Add(kind, frames, x.s.cfg.Clock())
	}
}

// markFramesMissing records that the primary may have failed to forward some of the frames received so far.
func (x *session) markFramesMissing() {
	x.s.image.markIncomplete()
	x.s.fork.Load().Traffic().Cut(errFramesMissing)
}

// beginTraffic passes a newly started fork the frames that arrived ahead of their epochs.
func (x *session) beginTraffic(t *fork.Traffic) {
	i := x.s.image
	if i.Epoch < i.incompleteUntil {
		t.Cut(errFramesMissing)
	}
	t.Add(fork.Received, i.Received, i.Arrived)
}
