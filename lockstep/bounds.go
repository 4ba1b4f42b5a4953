package lockstep

import (
	"sync"
	"time"
)

const (
	// minCountGap is the shortest time from the end of one vCPU's count of dirty pages to the next count. Many vCPUs take
	// turns at little more than that.
	minCountGap = 50 * time.Microsecond
	// countCostRatio is the shortest interval in multiples of a count's duration, which is long for a large guest.
	countCostRatio = 50
	// costSamples is how many counts are timed before that applies.
	costSamples = 8
)

// sizeCheck makes the threads of busy vCPUs enforce an epoch's size limit. The tick loop can't do that alone: it sees a
// burst only at the next heartbeat, and the guest keeps running while the loop waits for a CPU.
type sizeCheck struct {
	on bool // Machine.NotifyBusy is set; guarded by e.mu

	mu     sync.Mutex // keeps the other vCPUs out of the guest while one counts; taken before e.mu
	next   time.Duration
	counts int
	cost   time.Duration // duration of the fastest count; a slower one may have been preempted
}

// watchSize keeps the check enabled while epochs carry all dirty pages to a replica. The caller must hold e.mu.
func (e *Engine) watchSize() {
	on := !e.ending && e.peer.live() != nil && e.memory.complete()
	if on == e.size.on {
		return
	}
	if e.size.on = on; on {
		e.cfg.Machine.NotifyBusy(e.guestBusy)
	} else {
		e.cfg.Machine.NotifyBusy(nil)
	}
}

// guestBusy is called by each busy vCPU every few milliseconds. No lock is held.
func (e *Engine) guestBusy() {
	s := &e.size
	s.mu.Lock()
	defer s.mu.Unlock()
	start := e.cfg.Now()
	if start < s.next {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !s.on || e.epochs.PauseAsked() {
		return
	}
	epoch := e.core.Captured()
	dirty, now := e.countDirty(), e.cfg.Now()
	if s.counts++; s.counts == 1 || now-start < s.cost {
		s.cost = now - start
	}
	if s.next = now + minCountGap; s.counts >= costSamples {
		s.next = max(s.next, start+countCostRatio*s.cost)
	}
	if e.core.Captured() == epoch {
		e.epochs.Grew(e.epochFacts(), dirty)
		e.kick()
	}
}
