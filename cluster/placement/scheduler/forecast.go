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

// minPoolHosts is the number of hosts from which there is a forecast. For a pair, the effect of a loss is obvious.
const minPoolHosts = 3

// forecastCache holds the last results. They stay valid while Raft applies nothing and hosts and guests are unchanged,
// for at most the interval at which hosts report their disks.
type forecastCache struct {
	mu          sync.Mutex
	fingerprint uint64
	at          time.Time
	pool        *placement.Pool
	err         error

	forecast *placement.Forecast
	plan     *placement.Plan // nil until it is requested
}

var seed = maphash.MakeSeed()

// fingerprint differs between cluster views whose pools differ in more than free disk space.
func fingerprint(view *clusterview.ClusterView) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	fmt.Fprint(&h, view.Index, view.Quorum.Healthy, view.Quorum.Reachable)
	for _, m := range view.Members {
		info, answers := view.Hosts[m.Name]
		fmt.Fprint(&h, answers, m.Voter, info.Leaving, info.ShuttingDown, info.Placing)
		if o := info.Offer; o != nil {
			fmt.Fprint(&h, o.Room, o.Labels, o.MemoryBytes, o.Lacks)
		}
	}
	for i := range view.Guests {
		h.WriteString(view.Guests[i].Health.State)
	}
	return h.Sum64()
}

// refreshCache updates the cache for a cluster view. The caller holds the cache's mutex.
func (s *Scheduler) refreshCache(view *clusterview.ClusterView) *forecastCache {
	o := &s.cache
	if of := fingerprint(view); of != o.fingerprint || view.Now.Sub(o.at) > s.deps.Config.Timeouts.Standby.D() {
		o.fingerprint, o.at, o.forecast, o.plan = of, view.Now, nil, nil
		if !view.Quorum.Healthy {
			o.err = fmt.Errorf("%w: placement needs quorum", errdefs.ErrUnreachable)
		} else if o.pool, o.err = s.pool(view); o.err == nil {
			o.forecast = placement.NewForecast(o.pool)
		}
	}
	return o
}

// IsPool reports whether the cluster has enough hosts for a choice.
func (s *Scheduler) IsPool() bool {
	hosts := 0
	for _, m := range s.deps.Node.Members() {
		if m.Role == pki.RoleHost {
			hosts++
		}
	}
	return hosts >= minPoolHosts
}

// Forecast returns the forecast for a cluster view, or nil if there is none. The result is shared and read-only.
func (s *Scheduler) Forecast(view *clusterview.ClusterView) *placement.Forecast {
	if !s.IsPool() {
		return nil
	}
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	return s.refreshCache(view).forecast
}

// Plan returns the forecast for a cluster view, even for a pair of hosts, and the steps that would be taken.
func (s *Scheduler) Plan(view *clusterview.ClusterView) (*placement.Forecast, *placement.Plan, error) {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	o := s.refreshCache(view)
	if o.err == nil && o.plan == nil {
		plan := placement.NewPlan(o.pool)
		o.plan = &plan
	}
	return o.forecast, o.plan, o.err
}

// Warnings returns the drawbacks of running a guest, with or without a rule: that the cluster could no longer lose a
// host, or that the rule is violated.
func (s *Scheduler) Warnings(ctx context.Context, a raftstate.Assignment, rule *placement.Rule) (all []string) {
	if rule == nil && !s.IsPool() {
		return nil
	}
	view := s.currentView(ctx)
	g := clusterview.Guest{Assignment: a, Health: s.deps.Reports.Health(a), Rule: rule}
	if !a.Runs() { // simulate its state soon after the start
		g.Desired, g.Mode, g.Primary, g.Gone, g.Unproven = raftstate.DesiredRunning, raftstate.Solo, raftstate.ProcessID{Host: a.CurrentDisk.Host}, nil, nil
		if i := slices.IndexFunc(a.Spec.Hosts, func(h string) bool { _, answers := view.Hosts[h]; return answers && h != g.Primary.Host }); i >= 0 {
			g.Mode, g.Replica, g.Health.State = raftstate.Protected, raftstate.ProcessID{Host: a.Spec.Hosts[i]}, health.Protected
		}
	}
	pool, err := s.pool(withGuest(view, g))
	if err != nil {
		return nil // the status reports the reason
	}
	f := placement.NewForecast(pool)
	if !f.Enough && len(pool.Hosts) >= minPoolHosts {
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

// Reprotectable returns a function that reports whether a guest would get a replica on another host of the pool if this
// one were gone.
func (s *Scheduler) Reprotectable(ctx context.Context, host string) func(guest string) bool {
	var guests []string
	if s.Settings().On {
		if pool, err := s.pool(s.currentView(ctx)); err == nil && pool.Host(host) != placement.None {
			guests = placement.Reprotectable(pool, pool.Host(host))
		}
	}
	return func(guest string) bool { return slices.Contains(guests, guest) }
}

// Replacements returns a function that chooses, for one guest after the other, its new host when old is replaced with
// by. A fixed guest gets by.
func (s *Scheduler) Replacements(ctx context.Context, old, by string) func(guest string) string {
	if len(s.deps.Node.Documents(placement.RuleKind)) == 0 {
		return func(string) string { return by }
	}
	pool, err := s.pool(s.currentView(ctx))
	if err != nil {
		return func(string) string { return by }
	}
	instead := placement.Replacements(pool, pool.Host(old), pool.Host(by))
	return func(guest string) string {
		if i := pool.Find(guest); i != placement.None && pool.Guests[i].Pooled {
			if to := instead(i); to != placement.None {
				return pool.Hosts[to].Name
			}
		}
		return by
	}
}
