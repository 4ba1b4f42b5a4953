package scheduler

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// level is the cluster level at which members report their capacity, and continue placement when they become the
// leader.
const level = 3

// The limits of the host timeout.
const (
	MinHostTimeout = time.Second
	MaxHostTimeout = 7 * 24 * time.Hour
)

// Set switches placement on or off. A move in progress continues.
func (s *Scheduler) Set(ctx context.Context, c Settings, operator string) error {
	old := s.deps.Node.Document(Kind, SettingsName)
	if c == s.Settings() {
		return nil
	}
	what := map[bool]string{true: "placement on", false: "placement off"}[c.On]
	if err := s.deps.Log.Record(ctx, operator, "", what, map[string]any{"patience_seconds": c.HostTimeoutSeconds}); err != nil {
		return err
	}
	return s.deps.Node.Post(ctx, old, c, operations.Name(operator))
}

// CheckRule refuses a rule that must be a mistake: one that names an unknown host, or that fewer than two hosts
// satisfy.
func (s *Scheduler) CheckRule(ctx context.Context, r *placement.Rule) error {
	if err := s.deps.Node.CheckLevel(level); err != nil {
		return err
	}
	pool, err := s.pool(s.currentView(ctx))
	if err != nil {
		return err
	}
	for _, name := range r.Hosts {
		if pool.Host(name) == placement.None {
			return fmt.Errorf("%w: the rule names %s, which is not a host of this cluster: see `pollux host list`", errdefs.ErrRefused, name)
		}
	}
	within := 0
	for i := range pool.Hosts {
		if h := &pool.Hosts[i]; !h.Responding || r.Allows(h) {
			within++
		}
	}
	if within < 2 {
		return fmt.Errorf("%w: a guest of the pool needs two hosts, and the rule (%s) allows %d: `pollux placement plan` shows the hosts with their labels", errdefs.ErrRefused, r, within)
	}
	return nil
}

// SetRule puts a guest into the pool, or changes its rule. Without one its hosts are fixed as they are.
func (s *Scheduler) SetRule(ctx context.Context, a raftstate.Assignment, r *placement.Rule, operator string) error {
	old, was := s.deps.Node.Document(placement.RuleKind, a.Guest), s.Rule(&a)
	if reflect.DeepEqual(was, r) {
		return nil
	}
	if err := s.deps.Log.Record(ctx, operator, a.Guest, "set-placement", map[string]any{"placement": ruleText(r), "before": ruleText(was)}); err != nil {
		return err
	}
	if r == nil {
		return s.deps.Node.Post(ctx, old, nil, operations.Name(operator))
	}
	return s.deps.Node.Post(ctx, old, placement.PostedRule{Created: a.Created, Rule: r}, operations.Name(operator))
}

func ruleText(r *placement.Rule) string {
	if r == nil {
		return "fixed"
	}
	return "pool: " + r.String()
}

// Forget removes the rule of a guest that was deleted.
func (s *Scheduler) Forget(ctx context.Context, guest string) error {
	if old := s.deps.Node.Document(placement.RuleKind, guest); old.Version != 0 {
		return s.deps.Node.Post(ctx, old, nil, "")
	}
	return nil
}

// Replacing pauses the leader's placement, and keeps guests away from a host, until done is called. It returns when the
// leader's steps in progress have finished.
func (s *Scheduler) Replacing(ctx context.Context, host string) (done func(), err error) {
	done = s.history.replacing(host)
	for began := time.Now(); s.Settings().On; {
		if s.deps.Node.Document(Kind, lockName).Version == 0 || time.Since(began) > lockTimeout {
			if pool, err := s.pool(s.currentView(ctx)); err != nil || !placement.UnderWay(pool) {
				break
			}
		}
		if !throttle.Sleep(ctx, s.deps.Config.Timeouts.Standby.D()/10) {
			done()
			return nil, fmt.Errorf("%w: a guest of the pool needs its new replica first: `pollux placement plan` shows which", errdefs.ErrTimeout)
		}
	}
	return done, nil //nolint:nilerr // without a pool no step is under way
}

// Choosing serializes the placement of new guests. The caller calls done once the guest is created.
func (s *Scheduler) Choosing() (done func()) {
	s.choosing.Lock()
	return s.choosing.Unlock
}

// Choose finds two hosts for a new guest, and a CPU model that as many other hosts as possible support. The hosts are
// asked whether they can hold the guest.
func (s *Scheduler) Choose(ctx context.Context, name string, spec raftstate.Spec, r *placement.Rule) (hosts []string, cpu raftstate.CPUSpec, err error) {
	a := raftstate.Assignment{Guest: name, Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Spec: spec}
	a.Spec.Hosts = nil
	pool, err := s.pool(withGuest(s.currentView(ctx), clusterview.Guest{Assignment: a, Rule: r}))
	if err != nil {
		return nil, cpu, err
	}
	var within []string
	for i := range pool.Hosts {
		if h := &pool.Hosts[i]; h.Responding && r.Allows(h) {
			within = append(within, h.Name)
		}
	}
	at := pool.Find(name)
	g := &pool.Guests[at]
	g.Primary = pool.Host(s.deps.Hosts.WithImage(ctx, name, spec, within))
	var whole int64
	for _, d := range spec.AllDisks() {
		whole += int64(d.SizeBytes)
	}
	var reasons []string
	for {
		g.Disk = whole // disks are sparse: space for their full size is preferred, not required
		first, second, err := placement.Choose(pool, at)
		if err != nil {
			g.Disk = 0
			first, second, err = placement.Choose(pool, at)
		}
		if err != nil {
			return nil, cpu, fmt.Errorf("%w: %s. Use --hosts to create it anyway", errdefs.ErrRefused, strings.Join(append([]string{err.Error()}, reasons[:min(len(reasons), 2)]...), ". "))
		}
		hosts = []string{pool.Hosts[first].Name, pool.Hosts[second].Name}
		bad, why := s.firstIneligible(ctx, a, hosts)
		switch {
		case why == nil:
			return hosts, s.portableCPU(spec.CPU, hosts, within), nil
		case pool.Host(bad) == g.Primary:
			return nil, cpu, fmt.Errorf("%w: its image is on %s: %w", errdefs.ErrRefused, bad, why)
		}
		g.Ineligible, reasons = g.Ineligible.With(pool.Host(bad)), append(reasons, why.Error())
	}
}

// firstIneligible returns the first of a new guest's hosts that can't hold it, and why.
func (s *Scheduler) firstIneligible(ctx context.Context, a raftstate.Assignment, hosts []string) (host string, why error) {
	for i, host := range hosts {
		if why := s.deps.Hosts.Ineligible(ctx, a, host); why != "" {
			return host, errors.New(why)
		}
		if _, err := s.deps.CPUs.Choose(a.Spec.CPU, hosts[:i+1]); err != nil {
			return host, errors.New(strings.TrimPrefix(err.Error(), errdefs.ErrRefused.Error()+": "))
		}
	}
	return "", nil
}

// portableCPU returns the CPU model for a guest's two hosts and those of the others that are compatible with them.
func (s *Scheduler) portableCPU(requested raftstate.CPUSpec, hosts, others []string) raftstate.CPUSpec {
	others = slices.DeleteFunc(slices.Clone(others), func(h string) bool { return slices.Contains(hosts, h) })
	if cpu, err := s.deps.CPUs.Choose(requested, slices.Concat(hosts, others)); err == nil {
		return cpu
	}
	cpu, _ := s.deps.CPUs.Choose(requested, hosts) // firstIneligible has tried it
	for _, h := range others {
		if wider, err := s.deps.CPUs.Choose(requested, append(slices.Clip(hosts), h)); err == nil {
			cpu, hosts = wider, append(slices.Clip(hosts), h)
		}
	}
	return cpu
}
