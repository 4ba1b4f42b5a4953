// Package discovery keeps a member in contact with all others, even when addresses change.
//
// It announces this member's addresses, learns those of members that have moved, and makes gossip rejoin members that
// it has lost. It saves the member list for the next start. It also detects a cloned machine that runs alongside its
// original.
//
// The daemon creates one Discovery and calls Begin once it has a Raft node. Answer is the RPC handler.
package discovery

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/addressbook"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config   *config.Config
	Identity *pki.Identity
	// Cluster is the stored cluster information. After Begin, only UpdateCluster may change it.
	Cluster   *pki.Cluster
	Addresses *addressbook.Table // addresses of the other members
	Client    *rpc.Client
	Log       *zap.Logger
	Tasks     *taskgroup.Group
}

// Discovery finds the other members.
type Discovery struct {
	p      Deps
	node   atomic.Pointer[consensus.Node] // nil before Begin
	gossip *gossip.List

	unreached atomic.Pointer[[]string]
	clones    cloneTracker

	mu      sync.Mutex // guards p.Cluster
	writing sync.Mutex // held while p.Cluster is written to disk
}

// New returns a Discovery that initially knows the members stored on this machine.
func New(p Deps) *Discovery { return &Discovery{p: p} }

// Begin starts the search for the members that node knows.
func (f *Discovery) Begin(node *consensus.Node, list *gossip.List) {
	f.gossip = list
	f.node.Store(node)
	f.p.Tasks.Go(f.rejoinLoop)
	f.p.Tasks.Go(f.announceLoop)
}

// ReportClone records that the consensus layer has found a member running twice. text is the alarm message.
func (f *Discovery) ReportClone(name, text string) { f.clones.report(name, text) }

// Clones returns a fault for each member that runs twice.
func (f *Discovery) Clones() []alarms.Fault { return f.clones.faults() }

// Seeds returns the members to give to a joiner, this one first.
func (f *Discovery) Seeds() []pki.Seed {
	self := pki.Seed{Name: f.p.Config.Name, ClusterAddress: f.p.Config.ClusterAddress, GossipAddress: f.p.Config.GossipAddress}
	return append([]pki.Seed{self}, f.Others()...)
}

// Others returns the other known members with their newest addresses.
func (f *Discovery) Others() []pki.Seed {
	var all []pki.Seed
	if node := f.node.Load(); node != nil {
		for _, m := range node.Members() {
			all = append(all, pki.Seed{Name: m.Name, ClusterAddress: m.ClusterAddress, GossipAddress: m.GossipAddress})
		}
	}
	if len(all) == 0 {
		f.mu.Lock()
		all = slices.Clone(f.p.Cluster.Seeds) // no cluster state has been applied since startup
		f.mu.Unlock()
		for _, c := range f.p.Addresses.Contacts() {
			if !slices.ContainsFunc(all, func(s pki.Seed) bool { return s.Name == c.Name }) {
				all = append(all, pki.Seed{Name: c.Name})
			}
		}
	}
	all = slices.DeleteFunc(all, func(s pki.Seed) bool { return s.Name == f.p.Config.Name })
	for i, s := range all {
		if c, ok := f.p.Addresses.Find(s.Name); ok {
			all[i].ClusterAddress, all[i].GossipAddress = c.ClusterAddress, c.GossipAddress
		}
	}
	return all
}

const rejoinInterval = 5 * time.Second

// rejoinLoop makes gossip rejoin the members that it has lost, and saves the member list.
func (f *Discovery) rejoinLoop() {
	for first := true; ; first = false {
		if !first {
			throttle.Sleep(f.p.Tasks.Context(), rejoinInterval)
		}
		if f.p.Tasks.Context().Err() != nil {
			return
		}
		var addresses []string
		for _, m := range f.Others() {
			if f.gossip.State(m.Name) != gossip.Alive {
				addresses = append(addresses, m.GossipAddress)
			}
		}
		if len(addresses) > 0 {
			if err := f.gossip.Join(addresses); err != nil {
				f.p.Log.Debug("gossip", zap.Error(err))
			}
		}
		if f.node.Load().Current() {
			f.saveMembers(f.Others())
		}
	}
}

// saveMembers stores the member list for the next start.
func (f *Discovery) saveMembers(members []pki.Seed) {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	if err := f.p.Addresses.Retain(names); err != nil {
		f.p.Log.Warn("delete the addresses of removed members", zap.Error(err))
	}
	f.mu.Lock()
	same := len(members) == 0 || slices.Equal(members, f.p.Cluster.Seeds)
	f.mu.Unlock()
	if same {
		return
	}
	if err := f.UpdateCluster(func(c *pki.Cluster) { c.Seeds = members }); err != nil {
		f.p.Log.Warn("save the member list", zap.Error(err))
	}
}

// UpdateCluster modifies the cluster information and stores it.
func (f *Discovery) UpdateCluster(change func(*pki.Cluster)) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.mu.Lock()
	change(f.p.Cluster)
	c := *f.p.Cluster
	c.Seeds = slices.Clone(c.Seeds)
	f.mu.Unlock()
	return c.Store(f.p.Config.PKIDir())
}
