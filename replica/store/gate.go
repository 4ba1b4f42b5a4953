package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// gateTime is the longest time for which writes wait at the gate.
const gateTime = 500 * time.Millisecond

// errLate means that gateTime expired, and the gate had to be reopened.
var errLate = errors.New("a disk of the guest is not responding")

// gate is a barrier that all writes to a guest's disks pass. Code that copies the disks uses it to learn what was
// written meanwhile, and to block writes briefly. Its zero value is open.
type gate struct {
	holder sync.Mutex // held by hold

	mu         sync.Mutex
	open       *sync.Cond
	inside     int
	closed     bool
	empty      chan struct{} // closed when the last write has left a closed gate
	changeSets []*changeSet  // for preseeds

	observers []*func(disk int, offset, n int64)
}

// enter waits until the gate is open. A nil gate always is.
func (g *gate) enter() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed {
		g.open.Wait()
	}
	g.inside++
}

// leave records the range that was written since enter. Until then a copy of that range may be torn.
func (g *gate) leave(disk int, offset, n int64) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, fn := range g.observers {
		(*fn)(disk, offset, n)
	}
	for _, note := range g.changeSets {
		note.mark(disk, offset, n)
	}
	if g.inside--; g.inside == 0 && g.closed {
		close(g.empty)
	}
}

// observe calls fn after each write, with g.mu held, until stop is called.
func (g *gate) observe(fn func(disk int, offset, n int64)) (stop func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.observers = append(g.observers, &fn)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if i := slices.Index(g.observers, &fn); i >= 0 {
			g.observers = slices.Delete(g.observers, i, i+1)
		}
	}
}

// hold calls fn while no write is in progress. New writes wait until it returns, and its context bounds that time.
func (g *gate) hold(ctx context.Context, fn func(context.Context) error) error {
	g.holder.Lock()
	defer g.holder.Unlock()
	g.mu.Lock()
	if g.open == nil {
		g.open = sync.NewCond(&g.mu)
	}
	g.closed, g.empty = true, make(chan struct{})
	if g.inside == 0 {
		close(g.empty)
	}
	empty := g.empty
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.closed = false
		g.open.Broadcast()
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, gateTime, errLate)
	defer cancel()
	select {
	case <-empty:
		return fn(ctx)
	case <-ctx.Done():
		return fmt.Errorf("wait for the end of the guest's writes: %w", context.Cause(ctx))
	}
}
