package fenceagent

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// PowerOff switches the host off, and returns nil only once the agent has confirmed that. A failed command does not
// matter if the host turns out to be off.
func (d Device) PowerOff(ctx context.Context) error { return d.switchTo(ctx, Off, PowerOff) }

// PowerOn switches the host on, and returns nil once the agent has confirmed that.
func (d Device) PowerOn(ctx context.Context) error { return d.switchTo(ctx, On, PowerOn) }

// Cycle switches the host off and on again. off is true if it was confirmed to be off in between, which is what counts.
// err is then why it is not on again. The agent's own "reboot" is not used, because afterwards a host that was off
// can't be told from one that never was.
func (d Device) Cycle(ctx context.Context) (off bool, err error) {
	if err := d.PowerOff(ctx); err != nil {
		return false, err
	}
	return true, d.PowerOn(ctx)
}

// switchTo issues a command until the host has the desired state, at most 1+Retries times.
func (d Device) switchTo(ctx context.Context, a Action, want Power) error {
	var errs []error
	for try := 0; try <= d.Retries; try++ {
		if try > 0 && !wait(ctx, d.Poll) {
			break
		}
		_, err := d.do(ctx, a)
		if err != nil {
			errs = append(errs, err)
		}
		if ctx.Err() != nil {
			break
		}
		// After an accepted command the host may need a few seconds to switch. After a refused one there is nothing to
		// wait for.
		is, statusErr := d.awaitState(ctx, want, err == nil)
		if is {
			return nil
		}
		errs = append(errs, statusErr)
		if ctx.Err() != nil {
			break
		}
	}
	if err := ctx.Err(); err != nil && len(errs) == 0 {
		errs = append(errs, err)
	}
	return fmt.Errorf("%w to be %s: %w", ErrNotVerified, want, errors.Join(errs...))
}

// awaitState queries the state once or, if poll is true, until it is the desired one. The timeout is that of one agent
// run.
func (d Device) awaitState(ctx context.Context, want Power, poll bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	for {
		is, err := d.Status(ctx)
		switch {
		case err == nil && is == want:
			return true, nil
		case err == nil:
			err = fmt.Errorf("the machine is %s", is)
		case !errors.Is(err, ErrTimeout):
			return false, err // asking again at once would give the same answer
		}
		if !poll || !wait(ctx, d.Poll) {
			return false, err
		}
	}
}

func wait(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}
