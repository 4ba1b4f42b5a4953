// Package taskgroup runs what an owner has done beside its own work, and ends with the owner.
package taskgroup

import (
	"context"
	"sync"
)

// Group is the tasks of one owner.
type Group struct {
	ctx  context.Context
	mu   sync.Mutex // held while a task is begun
	work sync.WaitGroup
}

// New makes a group that begins nothing any more once ctx has ended.
func New(ctx context.Context) *Group { return &Group{ctx: ctx} }

// Context is for the tasks. It ends when they should.
func (g *Group) Context() context.Context { return g.ctx }

// Begin runs f beside the caller. It reports false, and does nothing, where the owner has ended.
func (g *Group) Begin(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.work.Go(f)
	return true
}

// Wait returns when all tasks are over.
func (g *Group) Wait() {
	g.Begin(func() {}) // it waits for whoever begins something just now
	g.work.Wait()
}

// UnlessHung does something with a file system, and leaves it to itself when ctx ends: a file server may never answer.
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
