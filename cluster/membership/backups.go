package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/membership/departure"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// planCheckTimeout limits the directory checks for all guests of a host together, since a file server may hang.
const planCheckTimeout = 6 * time.Second

// LostPoints describes the restore points that the cluster loses with a host.
func (m *Members) LostPoints(ctx context.Context, host string) []string {
	var reported []hostinfo.Snapshot
	if host == m.deps.Host || m.deps.Gossip.State(host) == gossip.Alive {
		info, _ := m.deps.Reports.Of(ctx, host, peers.ResponseTimeout) // without an answer the catalog has to do
		reported = info.Snapshots
	}
	return departure.Losses(host, m.deps.Catalog.All(), reported, func(h string) bool { _, ok := m.deps.Node.Member(h); return ok })
}

// PlanWarnings explains why a guest's backup plan would stop or fail if the guest had these hosts.
func (m *Members) PlanWarnings(ctx context.Context, a raftstate.Assignment, hosts []string) []string {
	plan := m.deps.Backups.State(&a).Plan
	switch {
	case plan == nil || slices.Contains(hosts, plan.Host):
		return nil
	case plan.Host != "":
		return []string{departure.PlanStops(a.Guest, plan.Host)}
	}
	a.Spec.Hosts = hosts
	if err := m.deps.Backups.CheckPlan(ctx, &a, plan.Plan); err != nil && ctx.Err() == nil {
		return []string{fmt.Sprintf("scheduled backups of guest %s may fail: %s", a.Guest, reason(err))}
	}
	return nil
}

// PlanWarningsWithout is PlanWarnings for all guests of a host that goes away.
func (m *Members) PlanWarningsWithout(ctx context.Context, host string) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, planCheckTimeout)
	defer cancel()
	for _, a := range m.deps.Node.Guests() {
		if slices.Contains(a.Spec.Hosts, host) || m.pinnedTo(&a, host) {
			warnings = append(warnings, m.PlanWarnings(ctx, a, slices.DeleteFunc(slices.Clone(a.Spec.Hosts), func(h string) bool { return h == host }))...)
		}
	}
	return warnings
}

// PinnedPlanWarnings is the part of PlanWarningsWithout that waits for no host.
func (m *Members) PinnedPlanWarnings(host string) (warnings []string) {
	for _, a := range m.deps.Node.Guests() {
		if m.pinnedTo(&a, host) {
			warnings = append(warnings, departure.PlanStops(a.Guest, host))
		}
	}
	return warnings
}

func (m *Members) pinnedTo(a *raftstate.Assignment, host string) bool {
	plan := m.deps.Backups.State(a).Plan
	return plan != nil && plan.Host == host
}

// ReplaceWarnings describes how the moves of a replacement affect backup plans and running operations.
func (m *Members) ReplaceWarnings(ctx context.Context, old, by string, moves []Move) (warnings []string) {
	for _, a := range m.deps.Node.Guests() {
		move := Move{Hosts: a.Spec.Hosts, successor: by}
		i := slices.IndexFunc(moves, func(o Move) bool { return o.Guest == a.Guest })
		if i >= 0 {
			move = moves[i]
			overlaps, err := m.admit(ctx, move)
			if err != nil {
				overlaps = []string{"its hosts can't change yet: " + reason(err)}
			}
			for _, w := range overlaps {
				warnings = append(warnings, "guest "+a.Guest+": "+w)
			}
		}
		if plan := m.deps.Backups.State(&a).Plan; plan != nil && plan.Host == old {
			next := plan.Plan
			a.Spec.Hosts, next.Host = move.Hosts, move.successor
			text := fmt.Sprintf("the backup plan of guest %s is re-pinned from %s to %s", a.Guest, old, next.Host)
			if err := m.deps.Backups.CheckPlan(ctx, &a, next); err != nil {
				text = fmt.Sprintf("the backup plan of guest %s stops, because it can't be re-pinned from %s: %s", a.Guest, old, reason(err))
			}
			warnings = append(warnings, text)
		} else if i >= 0 {
			warnings = append(warnings, m.PlanWarnings(ctx, a, move.Hosts)...)
		}
	}
	return warnings
}

// repin moves a guest's backup plan from a host that it has left to the successor. A plan that can't run there stays as
// it is, and raises an alarm.
func (m *Members) repin(ctx context.Context, guest, old, successor, operator string) error {
	a, _ := m.deps.Node.Guest(guest)
	plan := m.deps.Backups.State(&a).Plan
	if plan == nil || plan.Host != old || slices.Contains(a.Spec.Hosts, old) {
		return nil
	}
	next := plan.Plan
	next.Host = successor
	if usable := m.deps.Backups.CheckPlan(ctx, &a, next) == nil; !usable {
		return nil
	}
	if err := m.deps.Backups.SetPlan(ctx, &a, next, operator); err != nil {
		return fmt.Errorf("re-pin the backup plan of guest %s to %s: %w", guest, successor, err)
	}
	return nil
}
