package guests

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/guests/orders"
	"github.com/pollux-ha/pollux/cluster/judge"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/internal/base/plain"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

// CheckSuspend says why a guest can't be suspended.
func (c *Control) CheckSuspend(ctx context.Context, name string) (pact.Assignment, error) {
	a, err := c.p.Node.Find(name)
	if err != nil {
		return a, err
	}
	if why := a.CanSuspend(); why != "" {
		return a, fmt.Errorf("%w: %s", refusal.ErrRefused, why)
	}
	if err := c.CheckBooted(ctx, a); err != nil {
		return a, err
	}
	return a, c.p.Hosts.CheckSuspend(ctx, a)
}

// Suspend has a guest stand still, and its hosts save its memory. It does not wait for it.
func (c *Control) Suspend(ctx context.Context, name, operator string) error {
	a, err := c.CheckSuspend(ctx, name)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, link.OrderSuspend, nil); err != nil {
		return err
	}
	v, err := c.p.Node.Commit(ctx, pact.Command{Kind: pact.Suspend, Guest: name, Term: a.Term, Operator: operator})
	if err != nil {
		return err
	}
	return c.p.give(ctx, a.Primary.Host, orders.Order{Kind: link.OrderSuspend, Guest: name, Operator: operator, Index: v.Index})
}

// findSuspended is Find for what can be ordered only of a suspended guest.
func (c *Control) findSuspended(name string) (pact.Assignment, error) {
	a, err := c.p.Node.Find(name)
	if err == nil && !a.Suspended.Stands() {
		c.p.Reports.Around(context.Background(), a, peers.AnswerTime)
		h := c.p.Reports.Health(a)
		err = fmt.Errorf("%w: the guest is not suspended: it is %s", refusal.ErrRefused, strings.TrimSuffix(h.State+": "+h.Detail, ": "))
	}
	return a, err
}

// CheckResume says why a guest can't be resumed. host is where that is wanted; "": anywhere.
func (c *Control) CheckResume(name, host string) (pact.Assignment, error) {
	a, err := c.findSuspended(name)
	if err != nil || host == "" {
		return a, err
	}
	why := c.p.Quarantine.Bars(a, host, judge.Departure)
	if keepers := a.Suspended.Keepers(); !slices.Contains(keepers, host) {
		why = fmt.Sprintf("%s does not have the guest's memory; %s does", plain.Shell(host), strings.Join(keepers, " and "))
	} else if !c.p.tells(host) {
		why = host + " is not responding"
	}
	if why != "" {
		return a, fmt.Errorf("%w: %s", refusal.ErrRefused, why)
	}
	return a, nil
}

// Resume wants a suspended guest to go on; it does not wait until it does.
func (c *Control) Resume(ctx context.Context, name, host, operator string) error {
	a, err := c.CheckResume(name, host)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, "resume", map[string]any{"host": host}); err != nil {
		return err
	}
	v, err := c.p.Node.Commit(ctx, pact.Command{Kind: pact.Resume, Guest: name, Term: a.Term, Other: pact.Party{Host: host}, Operator: operator})
	if err == nil {
		c.p.startNow(ctx, name, v.Index, a.Desired == pact.DesiredRunning)
	}
	return err
}

// Starter is the host that is to start or to resume a guest; "": none can.
func (c *Control) Starter(a pact.Assignment) string {
	if a.Suspended.Stands() {
		return health.Starter(a, c.p.tells)
	}
	return a.Booter(func(host string) bool { return c.p.tells(host) && c.p.Quarantine.Bars(a, host, judge.Departure) == "" })
}

// CheckDiscard says why there is no saved memory to give up.
func (c *Control) CheckDiscard(name string) (pact.Assignment, error) { return c.findSuspended(name) }

// Discard gives up the memory of a suspended guest, which is stopped then.
func (c *Control) Discard(ctx context.Context, name, operator string) error {
	a, err := c.CheckDiscard(name)
	if err != nil {
		return err
	}
	if err := c.p.Log.Record(ctx, operator, name, "discard-memory", map[string]any{"hosts": a.Suspended.Keepers()}); err != nil {
		return err
	}
	_, err = c.p.Node.Commit(ctx, pact.Command{Kind: pact.Discard, Guest: name, Term: a.Term, Operator: operator})
	return err
}
