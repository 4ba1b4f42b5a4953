// Package discovery keeps a member in touch with all others, wherever they are.
//
// It tells them where this member listens, hears from them who has moved, and has gossip call those that it has lost. It remembers the members for
// the next start. It also notices when one machine runs twice, because it was copied.
//
// Who calls whom. The daemon makes one Discovery and begins it when it has a Raft node. Answer is what other members ask.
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
	// Cluster is what this machine keeps of its cluster. From Begin on only Keep changes it.
	Cluster *pki.Cluster
	Book    *addressbook.Book // where the others are
	Client  *rpc.Client
	Log     *zap.Logger
	Tasks   *taskgroup.Group
}

// Discovery finds the other members.
type Discovery struct {
	p      Deps
	node   atomic.Pointer[consensus.Node] // nil before Begin
	gossip *gossip.List

	unmet  atomic.Pointer[[]string]
	copies copies

	mu      sync.Mutex // of Cluster
	writing sync.Mutex // held while Cluster is written
}

// New makes a Discovery that knows the members which this machine remembers.
func New(p Deps) *Discovery { return &Discovery{p: p} }

// Begin has it look for the members that the node knows.
func (f *Discovery) Begin(node *consensus.Node, list *gossip.List) {
	f.gossip = list
	f.node.Store(node)
	f.p.Tasks.Begin(f.find)
	f.p.Tasks.Begin(f.meet)
}

// Copied notes what Raft's part has found: a member that runs twice. text is for people.
func (f *Discovery) Copied(name, text string) { f.copies.hear(name, text) }

// Copies says which members run twice.
func (f *Discovery) Copies() []alarms.Trouble { return f.copies.troubles() }

// Seeds are the members that a joiner is told of, this one first.
func (f *Discovery) Seeds() []pki.Seed {
	self := pki.Seed{Name: f.p.Config.Name, ClusterAddress: f.p.Config.ClusterAddress, GossipAddress: f.p.Config.GossipAddress}
	return append([]pki.Seed{self}, f.Others()...)
}

// Others are the other members, as far as this one knows, at their newest addresses.
func (f *Discovery) Others() []pki.Seed {
	var all []pki.Seed
	if node := f.node.Load(); node != nil {
		for _, m := range node.Members() {
			all = append(all, pki.Seed{Name: m.Name, ClusterAddress: m.ClusterAddress, GossipAddress: m.GossipAddress})
		}
	}
	if len(all) == 0 {
		f.mu.Lock()
		all = slices.Clone(f.p.Cluster.Seeds) // since its start it has not heard from the cluster
		f.mu.Unlock()
		for _, c := range f.p.Book.Cards() {
			if !slices.ContainsFunc(all, func(s pki.Seed) bool { return s.Name == c.Name }) {
				all = append(all, pki.Seed{Name: c.Name})
			}
		}
	}
	all = slices.DeleteFunc(all, func(s pki.Seed) bool { return s.Name == f.p.Config.Name })
	for i, s := range all {
		if c, ok := f.p.Book.Find(s.Name); ok {
			all[i].ClusterAddress, all[i].GossipAddress = c.ClusterAddress, c.GossipAddress
		}
	}
	return all
}

const findEvery = 5 * time.Second

// find has gossip call the members that it has lost, and remembers all members for the next start.
func (f *Discovery) find() {
	for first := true; ; first = false {
		if !first {
			throttle.Sleep(f.p.Tasks.Context(), findEvery)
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
			f.remember(f.Others())
		}
	}
}

// remember keeps the members for the next start.
func (f *Discovery) remember(members []pki.Seed) {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	if err := f.p.Book.Keep(names); err != nil {
		f.p.Log.Warn("delete the addresses of removed members", zap.Error(err))
	}
	f.mu.Lock()
	same := len(members) == 0 || slices.Equal(members, f.p.Cluster.Seeds)
	f.mu.Unlock()
	if same {
		return
	}
	if err := f.Keep(func(c *pki.Cluster) { c.Seeds = members }); err != nil {
		f.p.Log.Warn("save the member list", zap.Error(err))
	}
}

// Keep changes what this machine keeps of its cluster.
func (f *Discovery) Keep(change func(*pki.Cluster)) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.mu.Lock()
	change(f.p.Cluster)
	c := *f.p.Cluster
	c.Seeds = slices.Clone(c.Seeds)
	f.mu.Unlock()
	return c.Store(f.p.Config.PKIDir())
}
