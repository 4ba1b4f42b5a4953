package supervisor

import (
	"context"
	"sync"

	"github.com/pollux-ha/pollux/internal/throttle"
)

// quietQuery asks a supervisor's loop whether the guest has no process here, and none is being started.
type quietQuery struct{ answer chan<- bool }

// Hold prevents new processes of a guest from starting on this host, so that the caller owns its local disks once
// WaitQuiet has returned. It waits for other holders to release the guest. why is shown to users while the guest is
// held.
func (h *Host) Hold(ctx context.Context, guest, why string) (release func(), err error) {
	for {
		if _, taken := h.held.LoadOrStore(guest, why); !taken {
			if k := h.lookup(guest); k != nil {
				k.Wake() // a background copy makes way
			}
			break
		}
		if !throttle.Sleep(ctx, reconcileInterval) {
			return nil, context.Cause(ctx)
		}
	}
	return sync.OnceFunc(func() {
		h.held.Delete(guest)
		if k := h.lookup(guest); k != nil {
			k.Wake()
		}
	}), nil
}

// WaitQuiet waits until a held guest has no process left on this host.
func (h *Host) WaitQuiet(ctx context.Context, guest string) error {
	for {
		k := h.lookup(guest)
		if k == nil {
			return nil
		}
		answer := make(chan bool, 1)
		k.post(quietQuery{answer})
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

// lookup returns a guest's supervisor, or nil.
func (h *Host) lookup(guest string) *Supervisor {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.supervisors[guest]
}

// holdReason returns why no process of a guest may start here, or "" if one may.
func (h *Host) holdReason(guest string) string {
	why, _ := h.held.Load(guest)
	text, _ := why.(string)
	return text
}
