package lockstep

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWaits(t *testing.T) {
	var w outputLatency
	var now time.Duration
	asked := 0
	clock := func() time.Duration { asked++; return now }
	w.seal(1) // an epoch without guest output
	w.release(1, clock)
	if asked != 0 {
		t.Error("the clock was asked for nothing")
	}
	for epoch := raftstate.Epoch(2); epoch <= 5; epoch++ {
		now += 10 * time.Millisecond
		w.hold(now)
		w.hold(now + time.Millisecond) // the first counts
		w.seal(epoch)
	}
	w.release(3, clock) // held for 30 and 20 ms
	if w.measured.Total() != 2 || w.measured.SumUs != 50_000 {
		t.Errorf("%+v", w.measured)
	}
	now += 10 * time.Millisecond
	w.hold(now)
	w.open(clock) // 20, 10 and 0 ms
	if w.measured.Total() != 5 || w.measured.SumUs != 80_000 {
		t.Errorf("%+v", w.measured)
	}
	w.hold(now)
	w.seal(7)
	w.drop()
	w.open(clock)
	if w.measured.Total() != 5 {
		t.Errorf("what was dropped is counted: %+v", w.measured)
	}
}
