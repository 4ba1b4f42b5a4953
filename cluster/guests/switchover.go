package guests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// copyPoll is how often a host is asked whether it is still copying memory for a switchover.
	copyPoll = time.Second
	taskPoll = 200 * time.Millisecond
	// remirrorTimeout limits the wait for a guest to return to mirror mode after a switchover.
	remirrorTimeout = 3 * time.Second
)

// SwitchoverOptions are the options of Switchover.
type SwitchoverOptions struct {
	Operator string
	Drill    string // the operator's description, if it is a drill
	Restart  bool   // shut the guest down and boot it on the replica's host
	Task     string // the ID for its task; generated if empty
}

// Switching is a switchover that has been requested.
type Switching struct {
	Before raftstate.Assignment
	Task   string // on the primary's host; empty if it runs none
}

// Switchover requests the exchange of roles. It does not wait for it.
func (c *Control) Switchover(ctx context.Context, name string, o SwitchoverOptions) (Switching, error) {
	a, err := c.CheckSwitchover(ctx, name)
	s := Switching{Before: a}
	detail := evidence.Request{From: a.Primary.Host, To: a.Replica.Host, Term: a.Term, Drill: o.Drill, Mirrored: a.MayMirror()}.Detail()
	if o.Restart {
		detail["restart"] = true
	}
	if err == nil {
		err = c.p.Log.Record(ctx, o.Operator, name, "switchover", detail)
	}
	if err != nil {
		return s, err
	}
	if o.Restart || a.MayMirror() {
		s.Task = cmp.Or(o.Task, origin.NewOperationID())
	}
	return s, c.p.send(ctx, a.Primary.Host, dispatch.Request{Kind: dispatch.Switchover, Guest: name, Operator: o.Operator, Task: s.Task, Restart: o.Restart})
}

// Switched reports whether a switchover is done, given the assignment before it. It returns an error if the switchover
// has failed.
func Switched(before, a raftstate.Assignment) (bool, error) {
	switch {
	case a.Restarted > before.PrimaryTerm:
		return false, evacuation.ErrRestarted
	case a.PrimaryTerm > before.PrimaryTerm:
		return true, nil
	case a.Desired == raftstate.DesiredRunning && a.RoleChanges() > before.RoleChanges():
		return false, evacuation.ErrReplicaLost
	}
	return false, nil
}

// CopiesMemory asks a host whether a switchover is waiting for a memory copy there: of one guest, or of any for "".
func (c *Control) CopiesMemory(ctx context.Context, host, guest string) bool {
	return c.hasFact(ctx, host, guest, ipc.FactSwitchover)
}

func (c *Control) hasFact(ctx context.Context, host, guest, kind string) bool {
	info, err := c.p.Reports.Of(ctx, host, peers.ResponseTimeout)
	return err == nil && slices.ContainsFunc(info.Processes, func(p peers.ProcessInfo) bool {
		return (guest == "" || p.Guest == guest) && p.Status.Fact(kind) != nil
	})
}

// SwitchoverClock returns the time that counts towards the timeout of a switchover. No fixed time suits every memory
// size and link, so it restarts whenever CopiesMemory holds.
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

// AwaitMirrorSwitchover waits for the switchover of a guest that may be mirrored. limit applies to the time in which
// nothing is known to advance.
func (c *Control) AwaitMirrorSwitchover(ctx context.Context, s Switching, limit time.Duration) error {
	if err := c.awaitTask(ctx, s, limit); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, remirrorTimeout)
	defer cancel()
	// The guest has moved even if this times out.
	_ = c.Await(ctx, s.Before.Guest, func(a raftstate.Assignment) bool {
		return a.PrimaryTerm > s.Before.PrimaryTerm && (!a.FaultTolerant() || a.Spec.Mode != raftstate.Mirror)
	})
	return nil
}

// awaitTask returns the outcome of the host's task, or that of the assignment once the host no longer reports one.
func (c *Control) awaitTask(ctx context.Context, s Switching, limit time.Duration) error {
	host, step := s.Before.Primary.Host, "it has not begun"
	for lastProgress := time.Now(); time.Since(lastProgress) < limit && throttle.Sleep(ctx, taskPoll); {
		info, reportErr := c.p.Reports.Of(ctx, host, peers.ResponseTimeout)
		if i := slices.IndexFunc(info.Tasks, func(t hostinfo.Task) bool { return t.ID == s.Task && t.Lane != "" }); i >= 0 {
			switch t := info.Tasks[i]; t.Outcome {
			case "":
				lastProgress, step = time.Now(), t.Detail
				continue
			case operations.Done:
				return nil
			case operations.Stopped:
				return fmt.Errorf("the switchover was stopped (%s)", t.Detail)
			case operations.Unknown:
				return fmt.Errorf("%w: the guest still runs on %s", errdefs.ErrTimeout, host)
			default:
				return errors.New(t.Detail)
			}
		}
		a, _ := c.p.Node.Guest(s.Before.Guest)
		switch done, err := Switched(s.Before, a); {
		case done || a.HandedOver > s.Before.PrimaryTerm:
			return nil
		case err != nil:
			return err
		case reportErr == nil:
			return fmt.Errorf("the daemon of %s has restarted, which ends the switchover: run the command again", host)
		case ctx.Err() == nil:
			step = host + " is not responding"
		}
	}
	return fmt.Errorf("%w: the switchover is not complete: %s", errdefs.ErrTimeout, step)
}
