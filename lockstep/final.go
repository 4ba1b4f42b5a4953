package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Final is the epoch after which this host's vCPUs stayed paused. Together with memory and disks, it is the state that
// a primary holds when a switchover makes it the replica.
type Final struct {
	Epoch    raftstate.Epoch
	Digest   checkpoint.Digest  // the stream's chained digest, as acknowledged by the replica
	State    []byte             // for Machine.LoadState
	Frames   []checkpoint.Frame // sent by the new primary or, if that dies first, by its successor
	Captured time.Duration      // time of the capture, on the clock of Config.Now
	acked    bool
}

// Final returns the final epoch of an Engine that has ended with primaryfsm.Exchanged.
func (e *Engine) Final() (Final, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.final, e.ending && e.final.acked
}

// keepFinal records the final epoch. It copies the state and the frames, because their buffers are reused. The caller
// must hold e.mu.
func (e *Engine) keepFinal(ep *epoch) {
	e.final = Final{Epoch: ep.Number, State: append([]byte(nil), ep.State...), Frames: slices.Clone(ep.Frames), Captured: ep.captured}
	for i, f := range ep.Frames {
		e.final.Frames[i].Data = slices.Clone(f.Data)
	}
}
