package fencing

import (
	"context"
	"sync/atomic"
	"time"
)

// Gate lets output pass until the process has been stalled for the detection time, because another host may have taken
// over the guest meanwhile. It detects such a gap whichever thread runs first afterwards, because each Pass reads the
// clock. It stays closed until a Raft query that was issued after the gap has been answered.
//
// The primary's engine makes the same check under its own mutex, together with everything else that a release depends
// on (package lockstep). A process's other roles learn of gaps from the Gate.
type Gate struct {
	limit time.Duration
	clock Clock
	onGap func(gap time.Duration)

	alive  atomic.Int64  // when the process was last seen running
	gaps   atomic.Uint64 // number of gaps
	opened atomic.Uint64 // number of gaps that Reopen has covered
}

// NewGate returns an open gate. onGap is called for each gap, on the goroutine that detected it, and must not block. It
// may be nil.
func NewGate(limit time.Duration, clock Clock, onGap func(gap time.Duration)) *Gate {
	g := &Gate{limit: limit, clock: clock, onGap: onGap}
	g.alive.Store(int64(clock()))
	return g
}

// Pass reports whether output may be released. It is cheap and safe for concurrent use.
func (g *Gate) Pass() bool {
	g.Beat()
	return g.opened.Load() >= g.gaps.Load()
}

// Beat records that the process is running, and detects a gap since the last call.
func (g *Gate) Beat() {
	now := int64(g.clock())
	last := g.alive.Load()
	for now > last {
		// The thread that advances the time has seen the gap. It counts the gap first, so that no thread sees the new
		// time while the gate is still open.
		gap := time.Duration(now - last)
		if gap > g.limit {
			g.gaps.Add(1)
		}
		if g.alive.CompareAndSwap(last, now) {
			if gap > g.limit && g.onGap != nil {
				g.onGap(gap)
			}
			return
		}
		last = g.alive.Load()
	}
}

// Gaps returns the number of gaps so far. Call it before querying Raft.
func (g *Gate) Gaps() uint64 { return g.gaps.Load() }

// Reopen opens the gate after Raft has confirmed this process. gaps is the result of Gaps from before the query. After
// a newer gap the gate stays closed.
func (g *Gate) Reopen(gaps uint64) {
	for {
		old := g.opened.Load()
		if gaps <= old || g.opened.CompareAndSwap(old, gaps) {
			return
		}
	}
}

// Watch calls Beat until ctx ends, so that gaps are also detected without output. process is as for NewTicker.
func (g *Gate) Watch(ctx context.Context, interval time.Duration, process string) {
	t := NewTicker(g.clock, interval, process)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			g.Beat()
			t.Next()
		}
	}
}
