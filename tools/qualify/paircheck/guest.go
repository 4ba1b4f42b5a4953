package paircheck

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/qualify"
)

const (
	pollInterval   = 50 * time.Millisecond
	protectTimeout = 2 * time.Minute // for the first protection, and after each fault
	removeTimeout  = 90 * time.Second
	requestTimeout = 10 * time.Second
)

// trial is the test guest. It exists until remove is called or this process exits.
type trial struct {
	client  *console.Client
	name    string
	release context.CancelFunc
	done    chan struct{} // closed when the daemon no longer keeps the guest
	err     error         // the reason; valid once done is closed
}

// startTrial has the daemon create the test guest. The returned context is canceled when the guest is gone.
func startTrial(ctx context.Context, c *console.Client, q console.TrialRequest) (*trial, context.Context) {
	t := &trial{client: c, name: q.Name, done: make(chan struct{})}
	// The request outlives an interruption, so that the guest is removed only after everything else has stopped.
	held, release := context.WithCancel(context.WithoutCancel(ctx))
	t.release = release
	guestCtx, lost := context.WithCancelCause(ctx)
	go func() {
		t.err = c.Trial(held, q)
		close(t.done)
		lost(fmt.Errorf("the test guest's lease was lost: %w", t.err))
	}()
	return t, guestCtx
}

// whileGuestExists wraps a step so that it is canceled when the guest is gone, with that cause as its error.
func whileGuestExists(guestCtx context.Context, do func(context.Context) ([]qualify.Check, error)) func(context.Context) ([]qualify.Check, error) {
	return func(ctx context.Context) ([]qualify.Check, error) {
		both, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(guestCtx, func() { cancel(context.Cause(guestCtx)) })()
		checks, err := do(both)
		if err != nil && ctx.Err() == nil && guestCtx.Err() != nil {
			err = context.Cause(guestCtx)
		}
		return checks, err
	}
}

// remove releases the guest and waits until it is deleted.
func (t *trial) remove(ctx context.Context) error {
	t.release()
	<-t.done
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	for {
		_, err := t.client.Guest(ctx, t.name)
		if errors.Is(err, &console.Error{Code: console.CodeNoSuchGuest}) {
			return nil
		}
		if err == nil {
			err = errors.New("it is still stopping")
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("guest %s is not deleted yet; the daemons will finish deleting it: %w", t.name, err)
		}
	}
}

// await polls the guest until wanted returns true or an error.
func (t *trial) await(ctx context.Context, limit time.Duration, what string, wanted func(*console.Guest) (bool, error)) (*console.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	last := "not reported by any host"
	for {
		requestCtx, done := context.WithTimeout(ctx, requestTimeout)
		g, err := t.client.Guest(requestCtx, t.name)
		done()
		if err == nil {
			ok, err := wanted(g)
			if ok || err != nil {
				return g, err
			}
			last = g.State
			if g.Detail != "" {
				last += " (" + g.Detail + ")"
			}
		} else if ctx.Err() == nil {
			last = err.Error()
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, context.DeadlineExceeded) {
				return nil, err
			}
			return nil, fmt.Errorf("timed out after %v waiting until %s; the guest is %s", limit, what, last)
		}
	}
}

// protected waits until the guest is protected.
func (t *trial) protected(ctx context.Context) (*console.Guest, error) {
	return t.await(ctx, protectTimeout, "the guest was protected", func(g *console.Guest) (bool, error) {
		return g.State == "protected" && g.Replica != "" && g.Replica != g.Primary, nil
	})
}

// primaryStatus returns the status of the primary's process, or nil.
func primaryStatus(g *console.Guest) *ipc.Status {
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Role == ipc.RolePrimary && p.Host == g.Primary {
			return p.Status
		}
	}
	return nil
}
