package quorum

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// hangLimit is no verdict on speed: what takes longer hangs.
const hangLimit = 60 * time.Second

// voter is a machine with its Raft. What it has stored survives its crashes.
type voter struct {
	name string
	n    *network
	r    *record

	forgets uint64
	// unguarded: it votes as the library would, even where it does not know of any vote that it has.
	unguarded bool

	mu      sync.Mutex
	lives   int
	id      raft.ServerID
	store   *raft.InmemStore
	snaps   *snapshots
	raft    *raft.Raft // nil while it is down
	machine *machine
	trans   *transport
}

func newVoter(n *network, r *record, name string) *voter {
	v := &voter{name: name, n: n, r: r}
	v.blank()
	return v
}

// blank gives it storage without a log, and the ID that goes with it: who has promised things in a log never comes
// back without it under the same one.
func (v *voter) blank() {
	v.lives++
	v.id = raft.ServerID(fmt.Sprintf("%s-%d", v.name, v.lives))
	v.store, v.snaps = raft.NewInmemStore(), &snapshots{}
}

func (v *voter) addr() raft.ServerAddress { return raft.ServerAddress(v.name) }

func (v *voter) start() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	c := raft.DefaultConfig()
	c.LocalID = v.id
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 60*time.Millisecond, 60*time.Millisecond, 50*time.Millisecond
	c.CommitTimeout = 5 * time.Millisecond
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = 50*time.Millisecond, 40, 20
	c.ShutdownOnRemove, c.NoLegacyTelemetry = false, true
	c.Logger = hclog.New(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	v.machine = &machine{voter: v.name, r: v.r, forgets: v.forgets, state: raftstate.NewState()}
	v.trans = v.n.join(v.addr())
	var err error
	v.raft, err = raft.NewRaft(c, v.machine, v.store, v.store, v.snaps, v.trans)
	if err != nil {
		return fmt.Errorf("start the voter %s: %w", v.id, err)
	}
	go v.trans.pass(v.take())
	return nil
}

// take is what becomes of what others ask of the voter that runs now.
func (v *voter) take() func(raft.RPC) {
	r, t, id, log, unguarded := v.raft, v.trans, v.id, v.store, v.unguarded
	return func(rpc raft.RPC) {
		ok := true
		if !unguarded {
			rpc.Command, ok = consensus.FilterVoteRequest(rpc.Command, id, r.GetConfiguration().Configuration().Servers)
		}
		if !ok {
			rpc.Respond(nil, errNoVote)
			return
		}
		consensus.DispatchRPC(rpc, r, log, t.give)
	}
}

// crash ends it: what it has not stored is gone.
func (v *voter) crash() error {
	v.mu.Lock()
	r, t := v.raft, v.trans
	v.raft = nil
	v.mu.Unlock()
	if r == nil {
		return nil
	}
	_ = t.Close() // it always succeeds
	return r.Shutdown().Error()
}

func (v *voter) up() (*raft.Raft, *machine) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.raft, v.machine
}

func (v *voter) serverID() raft.ServerID {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.id
}

// cluster is all voters: two hosts and a witness.
type cluster struct {
	n      *network
	r      *record
	voters []*voter
}

// newCluster founds a cluster. forgets: the deliberate mistake of its second voter, 0 none.
func newCluster(seed, forgets uint64) (*cluster, error) {
	c := &cluster{n: newNetwork(seed), r: newRecord()}
	var servers []raft.Server
	for _, name := range []string{"a", "b", "w"} {
		v := newVoter(c.n, c.r, name)
		if name == "b" {
			v.forgets = forgets
		}
		c.voters = append(c.voters, v)
		servers = append(servers, raft.Server{ID: v.id, Address: v.addr()})
	}
	for _, v := range c.voters {
		if err := v.start(); err != nil {
			return nil, err
		}
		if err := v.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *cluster) close() {
	for _, v := range c.voters {
		_ = v.crash()
	}
}

// leader is who the given voter takes for the leader, where a message from there can reach it and come back.
func (c *cluster) leader(from *voter) *raft.Raft {
	r, _ := from.up()
	if r == nil {
		return nil
	}
	at, _ := r.LeaderWithID()
	for _, v := range c.voters {
		if v.addr() == at && c.n.reach(from.addr(), at) && c.n.reach(at, from.addr()) {
			l, _ := v.up()
			return l
		}
	}
	return nil
}

// describe describes the state of the voters.
func (c *cluster) describe() string {
	var b strings.Builder
	for _, v := range c.voters {
		r, _ := v.up()
		if r == nil {
			fmt.Fprintf(&b, "%s is down\n", v.serverID())
			continue
		}
		s := r.Stats()
		fmt.Fprintf(&b, "%s: %s, term %s, log %s of term %s, commit %s, applied %s, snapshot %s; voters %s (as of %s)\n", v.serverID(), s["state"], s["term"],
			s["last_log_index"], s["last_log_term"], s["commit_index"], s["applied_index"], s["last_snapshot_index"], s["latest_configuration"], s["latest_configuration_index"])
	}
	return b.String()
}

// replace has a voter that has lost its log come back under another ID, by membership changes that the others commit.
// It returns when the voter has that in its log.
func (c *cluster) replace(v *voter) error {
	if err := v.crash(); err != nil {
		return err
	}
	v.mu.Lock()
	v.blank()
	v.mu.Unlock()
	if err := v.start(); err != nil {
		return err
	}
	for limit := time.Now().Add(hangLimit); !c.admit(v) || !v.knowsItself(); time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			return fmt.Errorf("all is well, and %s can't be made a voter\n%s", v.serverID(), c.describe())
		}
	}
	return nil
}

// knowsItself reports whether a voter finds itself in its own log.
func (v *voter) knowsItself() bool {
	r, _ := v.up()
	f := r.GetConfiguration()
	return f.Error() == nil && slices.ContainsFunc(f.Configuration().Servers, func(s raft.Server) bool { return s.ID == v.serverID() && s.Suffrage == raft.Voter })
}

// admit makes a voter part of the cluster under the ID that it has, and under no other. False: that hangs.
func (c *cluster) admit(v *voter) bool {
	again := time.NewTicker(5 * time.Millisecond)
	defer again.Stop()
	limit := time.NewTimer(hangLimit)
	defer limit.Stop()
	for {
		for _, o := range c.voters {
			if l := c.leader(o); l != nil && l.State() == raft.Leader && admitBy(l, v) {
				return true
			}
		}
		select {
		case <-limit.C:
			return false
		case <-again.C:
		}
	}
}

func admitBy(l *raft.Raft, v *voter) bool {
	f := l.GetConfiguration()
	if f.Error() != nil {
		return false
	}
	for _, s := range f.Configuration().Servers {
		switch {
		case s.ID == v.serverID():
			return true
		case s.Address == v.addr() && change(l, l.RemoveServer(s.ID, 0, time.Second)) != nil:
			return false
		}
	}
	return change(l, l.AddVoter(v.serverID(), v.addr(), 0, time.Second)) == nil
}

// change waits for a change of who votes. As in the product, an entry follows where that takes long: the library does not
// count a new voter for a change that it had before it became one.
func change(l *raft.Raft, f raft.IndexFuture) error {
	t := time.AfterFunc(callTimeout, func() { l.Apply(nothing(), time.Second) })
	defer t.Stop()
	return outcome(f)
}
