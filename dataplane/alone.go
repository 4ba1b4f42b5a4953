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

// pauseMax is for how long a guest may stand still for its fork. Linux takes twice as much for a locked processor.
const pauseMax = 10 * time.Second

var (
	errLongPause = fmt.Errorf("the guest would be paused for more than %v while its memory is copied: give it a replica, or snapshot only the disks", pauseMax)
	errNotAlone  = errors.New("the guest now has a replica, or no longer runs here: run the command again")
)

// nextPause has the work that waits for the machine to stand still. There is one at a time.
type nextPause struct {
	work atomic.Pointer[func(*vmm.Pause)]
}

// attend is called in each pause.
func (s *nextPause) attend(p *vmm.Pause) {
	if work := s.work.Swap(nil); work != nil {
		(*work)(p)
	}
}

// do has fn called in the pause that ask brings about. It is not called after do has returned.
func (s *nextPause) do(ctx context.Context, ask func(), fn func(*vmm.Pause) error) error {
	done := make(chan error, 1)
	work := func(p *vmm.Pause) { done <- fn(p) }
	s.work.Store(&work)
	ask()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	if !s.work.CompareAndSwap(&work, nil) {
		return <-done // it has begun
	}
	return context.Cause(ctx)
}

// forkAlone gives a fork of the guest that runs here without a replica its moment, and says for how long the guest has stood still. c is the
// origin's memory.
func (p *process) forkAlone(ctx context.Context, o *fork.Origin, c *fork.Copy) (pause time.Duration, err error) {
	// A protected guest must not stand still: its replica might take it for dead.
	alone := func() error {
		if a, e := p.roles.Applied(); e == nil || a.Mode != raftstate.Solo {
			return errNotAlone
		}
		return ctx.Err()
	}
	quickly := func(began time.Duration) error {
		return c.Refresh(func() error {
			if fencing.Boot()-began > pauseMax {
				return errLongPause
			}
			return alone()
		})
	}
	if err := c.Refresh(alone); err != nil {
		return 0, err
	}
	if err := quickly(fencing.Boot()); err != nil { // a rehearsal, so that no guest stands still in vain
		return 0, err
	}
	err = p.nextPause.do(ctx, p.machine.RequestPause, func(still *vmm.Pause) error {
		began := fencing.Boot()
		state, err := still.State()
		if err == nil {
			err = quickly(began)
		}
		if err != nil {
			return err
		}
		o.View.BeginNow()
		o.Begin(fork.Moment{State: state, Arrived: began}, func() error { return nil })
		pause = fencing.Boot() - began
		return nil
	})
	return pause, err
}
