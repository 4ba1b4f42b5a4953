package store

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// chunkBits is the logarithm of the unit in which a gate notes what is written, in bytes.
const chunkBits = 14

// gateTime is how long writes wait at the gate at most.
const gateTime = 500 * time.Millisecond

// errLate says that the gate had to be opened before all was done.
var errLate = errors.New("a disk of the guest is not responding")

// gate is passed by all writes to a guest's disks. Whoever copies the disks learns what was written meanwhile, and can have writes wait for a
// moment. Its zero value is open.
type gate struct {
	mu      sync.Mutex
	open    *sync.Cond
	inside  int
	closed  bool
	empty   chan struct{} // closed when the last one has left a closed gate
	written [][]uint64    // chunks of each disk; nil: nobody wants to know
	sizes   []int64       // of the disks when written began: what lies behind that is not noted
	notes   []*note       // for a copy ahead

	observers []*func(disk int, offset, n int64)

	keep atomic.Pointer[func(disk int, offset, n int64) bool] // see FreezeNow; nil: nobody wants to know
}

// enter waits until the gate is open. A nil gate always is.
func (g *gate) enter(disk int, offset, n int64) {
	if g == nil {
		return
	}
	if keep := g.keep.Load(); keep != nil && !(*keep)(disk, offset, n) {
		g.keep.CompareAndSwap(keep, nil)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed {
		g.open.Wait()
	}
	g.inside++
}

// leave notes what was written since enter. Until then a copy of it may hold a part.
func (g *gate) leave(disk int, offset, n int64) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if disk < len(g.written) { // one that was plugged in later is not copied
		for c := offset >> chunkBits; c<<chunkBits < min(offset+n, g.sizes[disk]); c++ {
			g.written[disk][c/64] |= 1 << (c % 64)
		}
	}
	for _, fn := range g.observers {
		(*fn)(disk, offset, n)
	}
	for _, note := range g.notes {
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

// follow begins to note what is written to disks of these sizes; false: somebody else has begun.
func (g *gate) follow(sizes []int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.written != nil {
		return false
	}
	g.written, g.sizes = make([][]uint64, len(sizes)), sizes
	for i, size := range sizes {
		g.written[i] = make([]uint64, size>>chunkBits/64+1)
	}
	return true
}

// forget ends what follow has begun.
func (g *gate) forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.written = nil
}

// chunk is a place on a disk.
type chunk struct {
	disk   int
	offset int64
}

// take returns what was written since the last take.
func (g *gate) take() (all []chunk) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for disk, words := range g.written {
		for i, w := range words {
			for ; w != 0; w &= w - 1 {
				all = append(all, chunk{disk, int64(i*64+bits.TrailingZeros64(w)) << chunkBits})
			}
		}
		clear(words)
	}
	return all
}

// hold calls fn while no write is under way. The next ones wait for it, until its context ends at the latest.
func (g *gate) hold(ctx context.Context, fn func(context.Context) error) error {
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
