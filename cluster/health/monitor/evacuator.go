package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/failover/switchover"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const evacuationInterval = time.Second

// Evacuator switches guests over that are better off on their replicas' hosts. diagnosis.Planner decides which.
type Evacuator struct {
	Host        string // this host
	Log         *zap.Logger
	Events      *audit.Log
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Reports     *peers.Reports
	Evacuation  *evacuation.Evacuation
	Quarantine  *quarantine.Quarantine

	tasks map[taskKey]*evacuation.Switchover
}

// taskKey identifies a task. An outage gets its own, because it has a deadline.
type taskKey struct {
	guest  string
	outage bool
}

// busy reports whether a move is in progress, or a user has cancelled it since the host was last healthy.
func (r *Evacuator) busy(m diagnosis.Move) bool {
	s := r.tasks[taskKey{m.Guest.Guest, m.Outage}]
	if s == nil {
		return false
	}
	over, err := s.Result()
	return !over || errors.Is(err, evacuation.ErrCancelled)
}

func (r *Evacuator) forgetEnded() {
	for key, s := range r.tasks {
		if over, _ := s.Result(); over {
			delete(r.tasks, key)
		}
	}
}

// Run evacuates the guests that run here as needed, until ctx ends.
func (r *Evacuator) Run(ctx context.Context) {
	planner := diagnosis.Planner{Busy: r.busy}
	r.tasks = map[taskKey]*evacuation.Switchover{}
	maintained := false
	for throttle.Sleep(ctx, evacuationInterval) {
		if _, is := r.Quarantine.Maintenance(r.Host); is != maintained {
			r.forgetEnded()
			maintained, planner = is, diagnosis.Planner{Busy: r.busy} // an operator's request does not wait for an earlier backoff
		}
		if !r.Node.Current() || r.Evacuation.Started() || len(r.Supervisors.Processes()) == 0 {
			continue
		}
		here := r.condition(r.Reports.Own())
		if here.Healthy() {
			r.forgetEnded()
			continue
		}
		guests := movable(r.Node.Guests(), r.Host)
		for _, m := range planner.Plan(fencing.Boot(), guests, here, r.conditions(ctx, guests)) {
			if err := r.move(ctx, m, here); err != nil {
				r.Log.Error("can't evacuate a guest to its replica's host", zap.String("guest", m.Guest.Guest), zap.Error(err))
			}
		}
	}
}

// movable returns the guests that run on a host and have a replica.
func movable(guests []raftstate.Assignment, host string) (all []raftstate.Assignment) {
	for _, a := range guests {
		if a.Mode == raftstate.Protected && a.Primary.Host == host && a.Desired == raftstate.DesiredRunning && !a.IsGone(a.Primary) && !a.IsGone(a.Replica) {
			all = append(all, a)
		}
	}
	return all
}

// conditions asks the hosts of these guests' replicas for their current condition. Hosts that don't respond are
// omitted.
func (r *Evacuator) conditions(ctx context.Context, guests []raftstate.Assignment) map[string]diagnosis.Condition {
	all := map[string]diagnosis.Condition{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	asked := map[string]bool{}
	for _, a := range guests {
		host := a.Replica.Host
		if asked[host] {
			continue
		}
		asked[host] = true
		wg.Go(func() {
			info, err := r.Reports.Of(ctx, host, peers.ResponseTimeout)
			if err != nil {
				return
			}
			c := r.condition(info)
			mu.Lock()
			defer mu.Unlock()
			all[host] = c
		})
	}
	wg.Wait()
	return all
}

func (r *Evacuator) move(ctx context.Context, m diagnosis.Move, here diagnosis.Condition) error {
	a := m.Guest
	request := evacuation.Request{Why: m.Why, Purpose: eligibility.Evacuation, Fault: m.Cause, Check: r.recheck(m)}
	if m.Outage {
		request.Budget, request.Fallback = switchover.Outage(a.Spec), true
	}
	r.Log.Warn("evacuating a guest to its replica's host", zap.String("guest", a.Guest), zap.String("to", a.Replica.Host), zap.String("reason", m.Why))
	kind, detail := audit.Fault, map[string]any{"what": "the guest is better off on its replica's host", "to": a.Replica.Host, "reason": m.Why}
	if a.MayMirror() {
		detail["mirrored"] = true // as in evidence.Request
	}
	if work, _ := r.Quarantine.Maintenance(r.Host); m.Trigger == diagnosis.Maintenance {
		kind = audit.RoleChange // nothing is broken
		work.Name = r.Host      // it may just have ended
		request.Why, _ = work.TextAndRemedy()
		request.Unstoppable = r.Host + " is in maintenance; ending that cancels the switchover"
	}
	if err := r.Events.Record(ctx, audit.Event{Kind: kind, Guest: a.Guest, Term: uint64(a.Term), Actor: "daemon", Detail: detail}); err != nil {
		return fmt.Errorf("the event log can't be written: %w", err)
	}
	if place := r.Quarantine.Candidate(a, a.Replica.Host); here.Draining != "" && place.Ineligible(eligibility.Evacuation) != "" {
		request.Purpose = eligibility.Departure
	}
	s, err := r.Evacuation.SwitchOver(ctx, a.Guest, request)
	if s != nil {
		r.tasks[taskKey{a.Guest, m.Outage}] = s
	}
	return err
}

// recheck returns a check that a guest is still better off on its replica's host. Reports of a slow host are
// intermittent.
func (r *Evacuator) recheck(m diagnosis.Move) func(raftstate.Assignment, peers.HostInfo) error {
	return func(a raftstate.Assignment, target peers.HostInfo) error {
		switch now := diagnosis.Evaluate(a, r.condition(r.Reports.Own()), r.condition(target)); {
		case now.Why != "" && (now.Outage || !m.Outage):
			return nil
		case m.Trigger == diagnosis.SlowHost:
			return fmt.Errorf("%w: %s is no longer slower than %s", evacuation.ErrUnsure, r.Host, a.Replica.Host)
		}
		return fmt.Errorf("%w: the reason to move to %s no longer holds", operations.ErrWithdrawn, a.Replica.Host)
	}
}

// condition returns a host's condition. A host in maintenance is drained, and accepts no guests.
func (r *Evacuator) condition(info peers.HostInfo) diagnosis.Condition {
	return condition(info, r.Quarantine.Candidate(raftstate.Assignment{}, info.Name))
}

// condition combines a host's own report with what the cluster has decided about it.
func condition(info peers.HostInfo, p eligibility.Candidate) diagnosis.Condition {
	p.Ends = info.Leaving
	c := diagnosis.Condition{
		Networks: info.Networks, NICs: info.NICs, Closed: p.Ineligible(eligibility.Evacuation) != "", LastResort: p.Ineligible(eligibility.Departure) == "",
		NoSpace: map[string]string{}, LackedSpace: map[string]bool{}, Slow: map[string]diagnosis.Reason{},
	}
	if p.Maintenance != nil {
		c.Draining = p.Maintenance.Text()
	}
	if info.FreeBytes != nil {
		c.Free = *info.FreeBytes
	}
	for _, p := range info.Processes {
		if p.Status != nil && p.Status.NoRoom != "" {
			c.NoSpace[p.Guest] = p.Status.NoRoom
		}
		if f := ipc.Evacuation(p.Status); f.Text != "" { // until level 6 a process may give no cause
			c.Slow[p.Guest] = diagnosis.Reason{Trigger: diagnosis.SlowHost, Cause: cmp.Or(raftstate.Cause(f.Cause), incident.CauseOfText(f.Text)), Why: f.Text}
		}
		if p.Status != nil && p.Status.LackedRoom {
			c.LackedSpace[p.Guest] = true
		}
	}
	for _, o := range p.Out {
		if o.Kind == raftstate.QuarantineFailing {
			c.Failing = o.Reason
		}
	}
	return c
}
