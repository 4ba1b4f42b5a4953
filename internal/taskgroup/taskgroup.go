// Package taskgroup runs background goroutines that end with their owner.
package taskgroup

import (
	"context"
	"sync"
)

// Group is the goroutines of one owner.
type Group struct {
	ctx  context.Context
	mu   sync.Mutex // held while a task is started
	work sync.WaitGroup
}

// New returns a Group that starts no tasks once ctx is done.
func New(ctx context.Context) *Group { return &Group{ctx: ctx} }

// Context returns the context for the tasks. It is done when they should end.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs f in a new goroutine. If the context is done, it does nothing and returns false.
func (g *Group) Go(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.work.Go(f)
	return true
}

// Wait waits for all tasks.
func (g *Group) Wait() {
	g.Go(func() {}) // waits for a concurrent Go
	g.work.Wait()
}

// UnlessHung calls do, and abandons it when ctx is done, because a file server may never respond.
func UnlessHung[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := do()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}
