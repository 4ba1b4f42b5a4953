// Package scheduler finds hosts for pooled guests. Package placement decides; this one gives it the cluster's state,
// and executes its steps with the same operations that operators use.
//
//	pool.go        converts a cluster view to a placement.Pool
//	forecast.go    the forecast and the plan, cached while nothing changes
//	steps.go       the leader's loop
//	lock.go        ensures that only one member takes a step at a time
//	history.go     what the leader has seen recently: which guests have moved, and which hosts have failed
//	operations.go  operators' requests: rules, on and off, hosts for a new guest
//
// Invariants: A step is in the event log, with its reason, before it is executed. It is decided on everything that Raft
// had applied when its member acquired the lock. No step grants a right to run a guest: only the Raft state does.
package scheduler

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Actor is the operator name of steps in the event log.
const Actor = "placement"

// Kind is the kind of the scheduler's two documents in the document store.
const (
	Kind         = "placer"
	SettingsName = "settings"
	lockName     = "turn"
)

// DefaultHostTimeout is how long an unresponsive host is waited for. A reboot takes less.
const DefaultHostTimeout = 10 * time.Minute

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config     *config.Config
	Logger     *zap.Logger
	Log        *operations.Log
	Node       *consensus.Node
	Reports    *peers.Reports
	Quarantine *quarantine.Quarantine
	CPUs       *cpumodel.CPUs
	Hosts      *admission.Hosts
	Control    *guests.Control
	Relocator  *guests.Relocator
	// ClusterView returns the daemon's cluster view, without a forecast.
	ClusterView func(hosts map[string]peers.HostInfo) *clusterview.ClusterView
}

// Scheduler is the scheduler of one member. All of them forecast and advise, but only the leader's acts.
type Scheduler struct {
	deps    Deps
	began   time.Time
	history history
	cache   forecastCache
	lock    lockWatch
	// choosing is held from the choice of a new guest's hosts until the guest exists and is counted.
	choosing sync.Mutex

	mu    sync.Mutex
	rules map[string]cachedRule // cache, by guest
}

// New returns a Scheduler.
func New(p Deps) *Scheduler {
	return &Scheduler{deps: p, began: time.Now(), rules: map[string]cachedRule{}}
}

// cachedRule is a rule with the version of its document.
type cachedRule struct {
	placement.PostedRule
	version uint64
}

// Rule returns the rule of a pooled guest, or nil if its hosts are fixed. The result is shared and read-only.
func (s *Scheduler) Rule(a *raftstate.Assignment) *placement.Rule {
	d := s.deps.Node.Document(placement.RuleKind, a.Guest)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rules[a.Guest]
	switch {
	case d.Version == 0:
		delete(s.rules, a.Guest)
		return nil
	case d.Version != r.version:
		if r = (cachedRule{version: d.Version}); json.Unmarshal(d.Body, &r) != nil {
			r.Rule = nil // written by a later version
		}
		s.rules[a.Guest] = r
	}
	if r.Created != a.Created {
		return nil
	}
	return r.Rule
}

// Settings are the cluster-wide placement settings.
type Settings struct {
	On                 bool    `json:"on"`
	HostTimeoutSeconds float64 `json:"patience_seconds"`
}

func (c Settings) hostTimeout() time.Duration {
	return time.Duration(c.HostTimeoutSeconds * float64(time.Second))
}

// Settings returns the current settings.
func (s *Scheduler) Settings() Settings {
	c := Settings{HostTimeoutSeconds: DefaultHostTimeout.Seconds()}
	_ = json.Unmarshal(s.deps.Node.Document(Kind, SettingsName).Body, &c) // without a document it is off
	return c
}

// currentView returns a fresh cluster view for an operation. It waits for a slow member, but not for a lost one.
func (s *Scheduler) currentView(ctx context.Context) *clusterview.ClusterView {
	hosts := s.deps.Reports.AllQuick(ctx)
	if s.anyLate(hosts) {
		hosts = s.deps.Reports.All(ctx, peers.ResponseTimeout)
	}
	return s.deps.ClusterView(hosts)
}

// anyLate reports whether a member has not responded this time, but does not count as lost yet.
func (s *Scheduler) anyLate(hosts map[string]peers.HostInfo) bool {
	return slices.ContainsFunc(s.deps.Node.Members(), func(m consensus.Member) bool {
		_, answers := hosts[m.Name]
		return !answers && s.deps.Reports.Responsive(m.Name)
	})
}
