package guests

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// CheckSuspend returns an error if a guest can't be suspended.
func (c *Control) CheckSuspend(ctx context.Context, name string) (raftstate.Assignment, error) {
	a, err := c.p.Node.Find(name)
	if err != nil {
		return a, err
	}
	if why := a.CanSuspend(); why != "" {
		return a, fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	if err := c.CheckBooted(ctx, a); err != nil {
		return a, err
	}
	return a, c.p.Hosts.CheckSuspend(ctx, a)
}

// Suspend pauses a guest and has its hosts save its memory. It does not wait for that.
func (c *Control) Suspend(ctx context.Context, name, operator string) error {
	a, err := c.CheckSuspend(ctx, name)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, ipc.CommandSuspend, nil); err != nil {
		return err
	}
	v, err := c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Suspend, Guest: name, Term: a.Term, Operator: operator})
	if err != nil {
		return err
	}
	return c.p.send(ctx, a.Primary.Host, dispatch.Request{Kind: ipc.CommandSuspend, Guest: name, Operator: operator, Index: v.Index})
}

// findSuspended is like Find, but fails unless the guest is suspended.
func (c *Control) findSuspended(name string) (raftstate.Assignment, error) {
	a, err := c.p.Node.Find(name)
	if err == nil && !a.Suspended.Active() {
		c.p.Reports.Around(context.Background(), a, peers.ResponseTimeout)
		h := c.p.Reports.Health(a)
		err = fmt.Errorf("%w: the guest is not suspended: it is %s", errdefs.ErrRefused, strings.TrimSuffix(h.State+": "+h.Detail, ": "))
	}
	return a, err
}

// CheckResume returns an error if a guest can't be resumed on host, or on any host if that is "".
func (c *Control) CheckResume(name, host string) (raftstate.Assignment, error) {
	a, err := c.findSuspended(name)
	if err != nil || host == "" {
		return a, err
	}
	why := c.p.Quarantine.Ineligible(a, host, eligibility.Departure)
	if supervisors := a.Suspended.ImageHosts(); !slices.Contains(supervisors, host) {
		why = fmt.Sprintf("%s does not have the guest's memory; %s does", textfmt.Shell(host), strings.Join(supervisors, " and "))
	} else if !c.p.reachable(host) {
		why = host + " is not responding"
	}
	if why != "" {
		return a, fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	return a, nil
}

// Resume requests that a suspended guest continue. It does not wait for that.
func (c *Control) Resume(ctx context.Context, name, host, operator string) error {
	a, err := c.CheckResume(name, host)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, "resume", map[string]any{"host": host}); err != nil {
		return err
	}
	v, err := c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Resume, Guest: name, Term: a.Term, Other: raftstate.ProcessID{Host: host}, Operator: operator})
	if err == nil {
		c.p.startNow(ctx, name, v.Index, a.Desired == raftstate.DesiredRunning)
	}
	return err
}

// Starter returns the host that will start or resume a guest, or "" if none can.
func (c *Control) Starter(a raftstate.Assignment) string {
	if a.Suspended.Active() {
		return health.Starter(a, c.p.reachable)
	}
	return a.BootHost(func(host string) bool {
		return c.p.reachable(host) && c.p.Quarantine.Ineligible(a, host, eligibility.Departure) == ""
	})
}

// CheckDiscard returns an error if the guest has no saved memory to discard.
func (c *Control) CheckDiscard(name string) (raftstate.Assignment, error) {
	return c.findSuspended(name)
}

// Discard discards the memory of a suspended guest, which leaves it stopped.
func (c *Control) Discard(ctx context.Context, name, operator string) error {
	a, err := c.CheckDiscard(name)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, "discard-memory", map[string]any{"hosts": a.Suspended.ImageHosts()}); err != nil {
		return err
	}
	_, err = c.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Discard, Guest: name, Term: a.Term, Operator: operator})
	return err
}
