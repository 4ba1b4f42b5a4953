package dataplane

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/vmm"
)

// maxForkPause limits how long a guest is paused for a fork. Linux reports a CPU lockup after twice that time.
const maxForkPause = 10 * time.Second

var (
	errLongPause = fmt.Errorf("the guest would be paused for more than %v while its memory is copied: give it a replica, or snapshot only the disks", maxForkPause)
	errNotSolo   = errors.New("the guest now has a replica, or no longer runs here: run the command again")
)

// nextPause holds a function to run in the machine's next pause. Only one may be pending at a time.
type nextPause struct {
	work atomic.Pointer[func(*vmm.Pause)]
}

// runPending runs the pending function, if any. It is called in every pause.
func (s *nextPause) runPending(p *vmm.Pause) {
	if work := s.work.Swap(nil); work != nil {
		(*work)(p)
	}
}

// do calls requestPause, and runs fn in that pause. fn is never called after do has returned.
func (s *nextPause) do(ctx context.Context, requestPause func(), fn func(*vmm.Pause) error) error {
	done := make(chan error, 1)
	work := func(p *vmm.Pause) { done <- fn(p) }
	s.work.Store(&work)
	requestPause()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	if !s.work.CompareAndSwap(&work, nil) {
		return <-done // fn has already started
	}
	return context.Cause(ctx)
}

// forkSolo captures the fork point of a guest that runs solo here, and returns how long the guest was paused. c is the
// copy that serves as the origin's memory.
func (p *process) forkSolo(ctx context.Context, o *fork.Origin, c *fork.Copy) (pause time.Duration, err error) {
	// A protected guest must not be paused for long: its replica might declare it dead.
	checkSolo := func() error {
		if a, e := p.roles.Applied(); e == nil || a.Mode != raftstate.Solo {
			return errNotSolo
		}
		return ctx.Err()
	}
	timedRefresh := func(began time.Duration) error {
		return c.Refresh(func() error {
			if fencing.Boot()-began > maxForkPause {
				return errLongPause
			}
			return checkSolo()
		})
	}
	if err := c.Refresh(checkSolo); err != nil {
		return 0, err
	}
	if err := timedRefresh(fencing.Boot()); err != nil { // a dry run, to avoid a pause that would time out
		return 0, err
	}
	err = p.nextPause.do(ctx, p.machine.RequestPause, func(paused *vmm.Pause) error {
		began := fencing.Boot()
		state, err := paused.State()
		if err == nil {
			err = timedRefresh(began)
		}
		if err != nil {
			return err
		}
		o.View.BeginNow()
		o.Begin(fork.Snapshot{State: state, Arrived: began}, func() error { return nil })
		pause = fencing.Boot() - began
		return nil
	})
	return pause, err
}
