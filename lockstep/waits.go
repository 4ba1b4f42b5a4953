package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// outputLatency measures the latency that protection adds to the guest's replies: for each epoch, how long its first
// held frame waited. It must receive the same events as the outbox.
type outputLatency struct {
	current  time.Duration // when the current epoch's first frame was held; 0 if none was
	sealed   []wait        // ascending
	measured ipc.Histogram
}

type wait struct {
	epoch raftstate.Epoch
	since time.Duration
}

func (w *outputLatency) hold(now time.Duration) {
	if w.current == 0 {
		w.current = now
	}
}

func (w *outputLatency) seal(number raftstate.Epoch) {
	if w.current != 0 {
		w.sealed = append(w.sealed, wait{number, w.current})
		w.current = 0
	}
}

// release ends the waits of all epochs through upTo. It reads the clock only if there are any.
func (w *outputLatency) release(upTo raftstate.Epoch, clock func() time.Duration) {
	n := 0
	for n < len(w.sealed) && w.sealed[n].epoch <= upTo {
		n++
	}
	if n == 0 {
		return
	}
	now := clock()
	for _, s := range w.sealed[:n] {
		w.measured.Add(now - s.since)
	}
	w.sealed = slices.Delete(w.sealed, 0, n)
}

// agree ends the wait of frames that are released ahead of their epoch. since is when the first of them was held, and
// next is when the following frame was, or 0 if there is none.
func (w *outputLatency) agree(since, next, now time.Duration) {
	w.measured.Add(now - since)
	w.current = next
}

// open ends all waits.
func (w *outputLatency) open(clock func() time.Duration) {
	w.seal(^raftstate.Epoch(0))
	w.release(^raftstate.Epoch(0), clock)
}

// drop discards the waits of output that will never leave.
func (w *outputLatency) drop() { w.current, w.sealed = 0, nil }
