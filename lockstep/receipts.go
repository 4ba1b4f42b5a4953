package lockstep

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/pollux-ha/pollux/lockstep/outbox"
)

// receipts tracks output items whose only purpose is to signal their own release. They provide output commit for what
// the guest shows without emitting it, such as its screen, which is in memory.
type receipts struct {
	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan struct{}
}

// Committed waits until no failover can undo what the guest did before the call. That is when a reply sent now would be
// released. Like a reply, it ends the current epoch.
func (e *Engine) Committed(ctx context.Context) error {
	r, released := &e.receipts, make(chan struct{})
	r.mu.Lock()
	if r.waiting == nil {
		r.waiting = map[uint64]chan struct{}{}
	}
	r.last++
	number := r.last
	r.waiting[number] = released
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.waiting, number)
	}()
	// Other output needs the device lock to stay in order. Receipts have no order to keep.
	e.output(outbox.Item{Channel: outbox.Receipt, Data: binary.LittleEndian.AppendUint64(nil, number)})
	select {
	case <-released:
		return nil
	case <-e.ctx.Done():
		return ErrNotPrimary
	case <-ctx.Done():
		return ctx.Err()
	}
}

// signal wakes the waiters of released receipts. b may hold several, because the outbox merges consecutive ones.
func (r *receipts) signal(b []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; len(b) > 0; b = b[8:] {
		if released := r.waiting[binary.LittleEndian.Uint64(b)]; released != nil {
			close(released)
		}
	}
}
