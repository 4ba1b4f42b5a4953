package scheduler

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// poolFrom is from how many hosts on there is a forecast. Of a pair everybody knows what its loss leaves.
const poolFrom = 3

// outlook is what was worked out last. It stands while Raft has applied nothing and hosts and guests are as they were, and for as long as hosts take to
// tell of their disks anew.
type outlook struct {
	mu   sync.Mutex
	of   uint64
	at   time.Time
	pool *placement.Pool
	err  error

	forecast *placement.Forecast
	plan     *placement.Plan // nil: nobody has asked for it
}

var seed = maphash.MakeSeed()

// fingerprint differs between pictures whose pools differ in more than the room on disks.
func fingerprint(view *clusterview.ClusterView) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	fmt.Fprint(&h, view.Index, view.Quorum.Healthy, view.Quorum.Reachable)
	for _, m := range view.Members {
		info, answers := view.Hosts[m.Name]
		fmt.Fprint(&h, answers, m.Voter, info.Leaving, info.Ending, info.Placing)
		if o := info.Offer; o != nil {
			fmt.Fprint(&h, o.Room, o.Labels, o.MemoryBytes, o.Lacks)
		}
	}
	for i := range view.Guests {
		h.WriteString(view.Guests[i].Health.State)
	}
	return h.Sum64()
}

// renew brings the outlook up to a picture. Its lock is held.
func (s *Placer) renew(view *clusterview.ClusterView) *outlook {
	o := &s.outlook
	if of := fingerprint(view); of != o.of || view.Now.Sub(o.at) > s.p.Config.Timeouts.Standby.D() {
		o.of, o.at, o.forecast, o.plan = of, view.Now, nil, nil
		if !view.Quorum.Healthy {
			o.err = fmt.Errorf("%w: placement needs quorum", errdefs.ErrUnreachable)
		} else if o.pool, o.err = s.pool(view); o.err == nil {
			o.forecast = placement.Foresee(o.pool)
		}
	}
	return o
}

// IsPool says whether the cluster has hosts enough for a choice.
func (s *Placer) IsPool() bool {
	hosts := 0
	for _, m := range s.p.Node.Members() {
		if m.Role == pki.RoleHost {
			hosts++
		}
	}
	return hosts >= poolFrom
}

// Forecast is that of a picture; nil: there is none. It is shared: nobody may change it.
func (s *Placer) Forecast(view *clusterview.ClusterView) *placement.Forecast {
	if !s.IsPool() {
		return nil
	}
	s.outlook.mu.Lock()
	defer s.outlook.mu.Unlock()
	return s.renew(view).forecast
}

// Plan is the forecast of a picture, also that of a pair, and what would be done.
func (s *Placer) Plan(view *clusterview.ClusterView) (*placement.Forecast, *placement.Plan, error) {
	s.outlook.mu.Lock()
	defer s.outlook.mu.Unlock()
	o := s.renew(view)
	if o.err == nil && o.plan == nil {
		plan := placement.Look(o.pool)
		o.plan = &plan
	}
	return o.forecast, o.plan, o.err
}

// Warnings say what speaks against a guest's running, with a rule or without one: that no host could be lost any more, or that the rule is not kept.
func (s *Placer) Warnings(ctx context.Context, a raftstate.Assignment, rule *placement.Rule) (all []string) {
	if rule == nil && !s.IsPool() {
		return nil
	}
	view := s.look(ctx)
	g := clusterview.Guest{Assignment: a, Health: s.p.Reports.Health(a), Rule: rule}
	if !a.Runs() { // as it is soon after its start
		g.Desired, g.Mode, g.Primary, g.Gone, g.Unproven = raftstate.DesiredRunning, raftstate.Solo, raftstate.ProcessID{Host: a.CurrentDisk.Host}, nil, nil
		if i := slices.IndexFunc(a.Spec.Hosts, func(h string) bool { _, answers := view.Hosts[h]; return answers && h != g.Primary.Host }); i >= 0 {
			g.Mode, g.Replica, g.Health.State = raftstate.Protected, raftstate.ProcessID{Host: a.Spec.Hosts[i]}, health.Protected
		}
	}
	pool, err := s.pool(with(view, g))
	if err != nil {
		return nil // the status says why
	}
	f := placement.Foresee(pool)
	if !f.Enough && len(pool.Hosts) >= poolFrom {
		all = append(all, "while it runs, "+f.Finding+": "+f.Remedy)
	}
	for _, b := range f.Broken {
		if b.Guest == a.Guest {
			all = append(all, "its rule is not satisfied yet: "+b.Text)
		}
	}
	if rule != nil {
		for _, other := range rule.Apart {
			if pool.Find(other) == placement.None {
				all = append(all, "its anti-affinity rule names "+textfmt.Text(other)+", which does not exist yet")
			}
		}
	}
	return all
}

// Elsewhere says of each guest whether it would get a copy on another host of the pool if one were left.
func (s *Placer) Elsewhere(ctx context.Context, host string) func(guest string) bool {
	var guests []string
	if s.Settings().On {
		if pool, err := s.pool(s.look(ctx)); err == nil && pool.Host(host) != placement.None {
			guests = placement.Elsewhere(pool, pool.Host(host))
		}
	}
	return func(guest string) bool { return slices.Contains(guests, guest) }
}

// Instead says for one guest after the other which host it gets where one is replaced by another. A fixed guest gets that other one.
func (s *Placer) Instead(ctx context.Context, old, by string) func(guest string) string {
	if len(s.p.Node.Documents(placement.RuleKind)) == 0 {
		return func(string) string { return by }
	}
	pool, err := s.pool(s.look(ctx))
	if err != nil {
		return func(string) string { return by }
	}
	instead := placement.Instead(pool, pool.Host(old), pool.Host(by))
	return func(guest string) string {
		if i := pool.Find(guest); i != placement.None && pool.Guests[i].Pooled {
			if to := instead(i); to != placement.None {
				return pool.Hosts[to].Name
			}
		}
		return by
	}
}
