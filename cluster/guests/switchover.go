package guests

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/peers"
)

const (
	// copyPoll is how often a host is asked whether it is still copying memory for a switchover.
	copyPoll = time.Second
	// remirrorTime limits the wait for a guest to return to mirror mode after a switchover.
	remirrorTime = 3 * time.Second
)

// Why a switchover will not complete.
var (
	ErrSwitchoverAborted = errors.New("the replica was lost before it took over")
	ErrRestarted         = errors.New("the guest failed over before its memory was copied, and restarts on its mirror")
)

// Switched compares a guest with its assignment before a switchover. An error says that the switchover has failed.
func Switched(before, a pact.Assignment) (bool, error) {
	switch {
	case a.Restarted > before.Tenure:
		return false, ErrRestarted
	case a.Tenure > before.Tenure:
		return true, nil
	case a.Desired == pact.DesiredRunning && a.RoleChanges() > before.RoleChanges():
		return false, ErrSwitchoverAborted
	}
	return false, nil
}

// CopiesMemory asks a host whether a switchover is waiting for a memory copy there: of one guest, or of any for "".
func (c *Control) CopiesMemory(ctx context.Context, host, guest string) bool {
	return c.hasFact(ctx, host, guest, link.FactSwitchover)
}

func (c *Control) hasFact(ctx context.Context, host, guest, kind string) bool {
	info, err := c.p.Reports.Of(ctx, host, peers.AnswerTime)
	return err == nil && slices.ContainsFunc(info.Processes, func(p peers.ProcessInfo) bool {
		return (guest == "" || p.Guest == guest) && p.Status.Fact(kind) != nil
	})
}

// SwitchoverClock returns the time that counts towards the timeout of a switchover. No fixed time suits every memory size and link, so
// it restarts whenever CopiesMemory holds.
func (c *Control) SwitchoverClock(ctx context.Context, host, guest string) func() time.Duration {
	began, asked := time.Now(), time.Now()
	return func() time.Duration {
		if time.Since(asked) >= copyPoll {
			if asked = time.Now(); c.CopiesMemory(ctx, host, guest) {
				began = time.Now()
			}
		}
		return time.Since(began)
	}
}

// AwaitMirrorSwitchover waits for the switchover of a guest that may be mirrored. limit applies to its SwitchoverClock.
func (c *Control) AwaitMirrorSwitchover(ctx context.Context, before pact.Assignment, limit time.Duration) (failed error) {
	ctx, timeOut := context.WithCancel(ctx)
	defer timeOut()
	elapsed := c.SwitchoverClock(ctx, before.Primary.Host, before.Guest)
	err := c.Await(ctx, before.Guest, func(a pact.Assignment) (done bool) {
		switch done, failed = Switched(before, a); {
		case done || failed != nil:
		case !a.Runs():
			failed = errors.New("the guest stopped before its switchover")
		case elapsed() > limit:
			timeOut()
		}
		return done || failed != nil
	})
	if err != nil || failed != nil {
		return cmp.Or(err, failed)
	}
	ctx, cancel := context.WithTimeout(ctx, remirrorTime)
	defer cancel()
	// The guest has moved even if this times out.
	_ = c.Await(ctx, before.Guest, func(a pact.Assignment) bool { return !a.FaultTolerant() || a.Spec.Mode != pact.Mirror })
	return nil
}
