package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// waits measures what protection adds to the guest's answers: for each epoch, how long the first frame waited that the outbox held. It
// is told what the outbox is told.
type waits struct {
	running  time.Duration // when the running epoch's first frame was held; 0: none was
	sealed   []wait        // ascending
	measured ipc.Histogram
}

type wait struct {
	epoch raftstate.Epoch
	since time.Duration
}

func (w *waits) hold(now time.Duration) {
	if w.running == 0 {
		w.running = now
	}
}

func (w *waits) seal(number raftstate.Epoch) {
	if w.running != 0 {
		w.sealed = append(w.sealed, wait{number, w.running})
		w.running = 0
	}
}

// release ends the waits of epochs up to one. The clock is asked only where there is one.
func (w *waits) release(upTo raftstate.Epoch, clock func() time.Duration) {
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

// agree ends the wait of frames that leave without their epoch, of which the first was held at a time. next is when the one behind them was; 0: none is.
func (w *waits) agree(since, next, now time.Duration) {
	w.measured.Add(now - since)
	w.running = next
}

// open ends all waits.
func (w *waits) open(clock func() time.Duration) {
	w.seal(^raftstate.Epoch(0))
	w.release(^raftstate.Epoch(0), clock)
}

// drop forgets what will never leave.
func (w *waits) drop() { w.running, w.sealed = 0, nil }
