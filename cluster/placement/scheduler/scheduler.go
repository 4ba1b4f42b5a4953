// Package scheduler finds hosts for the guests of the pool. Package placement decides; this one tells it how the cluster is, and carries its steps out by
// the orders that operators have, too.
//
//	pool.go      a picture as a placement.Pool
//	forecast.go  the forecast and the plan, which are kept while nothing changes
//	steps.go     the leader's loop
//	turn.go      only one member takes a step at a time
//	memory.go    what the leader has seen lately: who has moved, and which hosts have failed
//	orders.go    what operators order: rules, on and off, hosts for a new guest
//
// Invariants. A step is in the event log, with its reason, before it is done. It is decided on everything that Raft had applied when its member got
// the turn. No step gives anybody a right to run a guest: the Raft state decides that as ever.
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

// Actor is who has ordered a step, in the event log.
const Actor = "placement"

// Kind is that of the placer's own two documents in the document store.
const (
	Kind         = "placer"
	SettingsName = "settings"
	turnName     = "turn"
)

// DefaultPatience is for how long a host that is away is waited for: a restart takes less.
const DefaultPatience = 10 * time.Minute

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config     *config.Config
	Logger     *zap.Logger
	Log        *operations.Log
	Node       *consensus.Node
	Reports    *peers.Reports
	Quarantine *quarantine.Quarantine
	Processors *cpumodel.Processors
	Hosts      *admission.Hosts
	Control    *guests.Control
	Places     *guests.Places
	// ClusterView is the daemon's, without a forecast.
	ClusterView func(hosts map[string]peers.HostInfo) *clusterview.ClusterView
}

// Placer is that of one member. All of them forecast and advise; the leader's acts.
type Placer struct {
	p       Deps
	began   time.Time
	memory  memory
	outlook outlook
	turn    turn
	// choosing is held from the choice of a new guest's hosts until the guest is there to be counted.
	choosing sync.Mutex

	mu    sync.Mutex
	rules map[string]ruled // as they were read last, by guest
}

// New makes a Placer.
func New(p Deps) *Placer { return &Placer{p: p, began: time.Now(), rules: map[string]ruled{}} }

// ruled is a cached rule.
type ruled struct {
	placement.PostedRule
	version uint64
}

// Rule is that of a guest of the pool; nil: its hosts are fixed. It is shared: nobody may change it.
func (s *Placer) Rule(a *raftstate.Assignment) *placement.Rule {
	d := s.p.Node.Document(placement.RuleKind, a.Guest)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rules[a.Guest]
	switch {
	case d.Version == 0:
		delete(s.rules, a.Guest)
		return nil
	case d.Version != r.version:
		if r = (ruled{version: d.Version}); json.Unmarshal(d.Body, &r) != nil {
			r.Rule = nil // a later version's
		}
		s.rules[a.Guest] = r
	}
	if r.Created != a.Created {
		return nil
	}
	return r.Rule
}

// Settings are what operators have ordered about placement as a whole.
type Settings struct {
	On              bool    `json:"on"`
	PatienceSeconds float64 `json:"patience_seconds"`
}

func (c Settings) patience() time.Duration {
	return time.Duration(c.PatienceSeconds * float64(time.Second))
}

// Settings are the present ones.
func (s *Placer) Settings() Settings {
	c := Settings{PatienceSeconds: DefaultPatience.Seconds()}
	_ = json.Unmarshal(s.p.Node.Document(Kind, SettingsName).Body, &c) // without a document it is off
	return c
}

// look is the cluster as it is now, for an order. It waits for a member that is slow, and not for one that is lost.
func (s *Placer) look(ctx context.Context) *clusterview.ClusterView {
	hosts := s.p.Reports.Soon(ctx)
	if s.late(hosts) {
		hosts = s.p.Reports.All(ctx, peers.AnswerTime)
	}
	return s.p.ClusterView(hosts)
}

// late says that a member has not answered this time, and does not count as lost yet.
func (s *Placer) late(hosts map[string]peers.HostInfo) bool {
	return slices.ContainsFunc(s.p.Node.Members(), func(m consensus.Member) bool {
		_, answers := hosts[m.Name]
		return !answers && s.p.Reports.Hears(m.Name)
	})
}
