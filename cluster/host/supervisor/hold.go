package supervisor

import (
	"context"
	"sync"

	"github.com/pollux-ha/pollux/internal/throttle"
)

// askQuiet asks a supervisor's loop whether the guest has no process here, and none is being started.
type askQuiet struct{ answer chan<- bool }

// Hold keeps new processes of a guest from starting on this host, so that its disks here are the caller's once Quiet has returned. It waits until
// nobody else holds the guest. why is what people are told while the guest waits for that.
func (h *Host) Hold(ctx context.Context, guest, why string) (release func(), err error) {
	for {
		if _, taken := h.held.LoadOrStore(guest, why); !taken {
			break
		}
		if !throttle.Sleep(ctx, reconcileInterval) {
			return nil, context.Cause(ctx)
		}
	}
	return sync.OnceFunc(func() {
		h.held.Delete(guest)
		if k := h.kept(guest); k != nil {
			k.Nudge()
		}
	}), nil
}

// Quiet waits until a guest that is held has no process on this host any more.
func (h *Host) Quiet(ctx context.Context, guest string) error {
	for {
		k := h.kept(guest)
		if k == nil {
			return nil
		}
		answer := make(chan bool, 1)
		k.tell(askQuiet{answer})
		select {
		case quiet := <-answer:
			if quiet {
				return nil
			}
		case <-k.done:
		case <-ctx.Done():
		}
		if !throttle.Sleep(ctx, reconcileInterval/10) {
			return context.Cause(ctx)
		}
	}
}

// kept is the supervisor of a guest; nil: it has none.
func (h *Host) kept(guest string) *Supervisor {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.supervisors[guest]
}

// holds says why no process of a guest may start here; "": one may.
func (h *Host) holds(guest string) string {
	why, _ := h.held.Load(guest)
	text, _ := why.(string)
	return text
}
