package lockstep

import (
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// tickLoop is the goroutine that runs the Engine's periodic work, once per Config.Heartbeat.
func (e *Engine) tickLoop() {
	t := fencing.NewTicker(e.cfg.Now, e.cfg.Heartbeat, e.cfg.Self.String())
	defer t.Stop()
	var count <-chan time.Time
	for {
		select {
		case <-e.ctx.Done():
			return
		case <-t.C:
			t.Next()
			e.tick()
			e.announce()
		case <-count:
		}
		count = nil
		if delay := e.measure(); delay > 0 {
			count = time.After(delay)
		}
	}
}

// checkStall reports whether this process has stalled for the detection time, and if so notifies the state machine.
// Every path that releases output calls it first, so the first goroutine to wake after a stall detects it. The caller
// must hold e.mu.
func (e *Engine) checkStall() bool { return e.checkStallAt(e.cfg.Now()) }

func (e *Engine) checkStallAt(now time.Duration) bool {
	if !e.begun || e.ending || now-e.lastTick <= e.cfg.Silence {
		return false
	}
	e.log.Warn("this process was stalled", zap.Duration("for", now-e.lastTick))
	e.lastTick = now
	e.peer.resetTimeouts(now)
	e.step(primaryfsm.Stalled{})
	return true
}

// tick does all time-based checks.
func (e *Engine) tick() {
	e.mu.Lock()
	defer e.unlock()
	// Read the clock only once: a stall between two readings would look like silence of the replica.
	now := e.cfg.Now()
	e.checkStallAt(now)
	e.lastTick = now
	e.epochs.Tick(e.epochFacts())
	e.kick()
	if e.core.HasPending() && now-e.lastProposed >= e.cfg.RetryInterval {
		e.lastProposed = now
		e.step(primaryfsm.Retry{})
	}
	if e.switchedAt != 0 {
		switch {
		case !e.core.Switching():
			e.switchedAt = 0
		case now-e.switchedAt > e.cfg.SwitchoverTimeout:
			e.switchedAt = 0
			e.step(primaryfsm.SwitchoverExpired{})
		}
	}
	e.peer.tick(now)
	e.memory.tick(now)
	e.agree.tick(now)
}

// measure passes the number of dirty pages to the epoch policy. It returns Policy.CountAgain.
func (e *Engine) measure() (delay time.Duration) {
	e.mu.Lock()
	defer e.unlock()
	now, c, epoch := e.cfg.Now(), e.memory.copy, e.core.Captured()
	switch {
	case e.ending || e.peer.live() == nil:
	case !e.memory.complete():
		e.epochs.Measured(e.epochFacts(), 0, now)
		if c != nil && now-c.countedAt >= progressInterval {
			c.count(now)
		}
	case !e.epochs.StaysPaused() && !e.capturing:
		if dirty := e.countDirty(); e.core.Captured() == epoch {
			e.epochs.Measured(e.epochFacts(), dirty, e.cfg.Now())
		}
	}
	e.kick()
	return e.epochs.CountAgain(now)
}

// countDirty returns the number of dirty pages, or 0 if dirty logging is off. The caller must hold e.mu, which is
// released while counting.
func (e *Engine) countDirty() int {
	e.mu.Unlock()
	defer e.mu.Lock()
	dirty, err := e.cfg.Machine.DirtyCount()
	if err != nil {
		e.log.Debug("count dirty pages", zap.Error(err))
	}
	return dirty
}
