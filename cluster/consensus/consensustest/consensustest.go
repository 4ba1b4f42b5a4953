// Package consensustest provides a single-member Raft cluster for testing the daemon's components that need a
// consensus.Node.
package consensustest

import (
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// electionTimeout limits the wait for the node to become the leader. No test result depends on its value.
const electionTimeout = time.Minute

// SingleNode starts a cluster whose only member is the host name, and returns its node. The node is closed when the
// test ends.
func SingleNode(t testing.TB, name string) *consensus.Node {
	t.Helper()
	n, _ := SingleNodeWithIdentity(t, name)
	return n
}

// SingleNodeWithIdentity is like SingleNode, but also returns the member's identity, for signing.
func SingleNodeWithIdentity(t testing.TB, name string) (*consensus.Node, *pki.Identity) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	cluster, _, err := pki.Found(filepath.Join(dir, "pki"), name)
	check(err)
	id, err := pki.Load(filepath.Join(dir, "pki"))
	check(err)
	port, err := rpc.Listen("127.0.0.1:0", id, nil, func(pki.Peer) error { return nil }, zap.NewNop())
	check(err)
	t.Cleanup(func() { port.Close() })
	client := rpc.NewClient(id)
	t.Cleanup(client.Close)
	ms := func(n int) config.Duration { return config.Duration(time.Duration(n) * time.Millisecond) }
	node, err := consensus.Open(consensus.Options{
		Identity: id, Port: port, Client: client, Dir: filepath.Join(dir, "raft"), Log: zap.NewNop(),
		Timeouts:  config.Timeouts{RaftHeartbeat: ms(100), RaftElection: ms(100), RaftLease: ms(80), Standby: ms(1000), Propose: ms(5000)},
		Self:      consensus.Member{Name: name, Role: pki.RoleHost, ClusterAddress: "127.0.0.1:1", GossipAddress: "127.0.0.1:1"},
		Bootstrap: cluster.Founder, Bootstrapped: func() error { return nil },
	})
	check(err)
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Errorf("close the node: %v", err)
		}
	})
	for started := time.Now(); ; time.Sleep(5 * time.Millisecond) { // polls the condition
		if _, member := node.Member(name); member && node.Current() {
			return node, id
		}
		if time.Since(started) > electionTimeout {
			t.Fatalf("timed out: %s does not lead its cluster within %v: %+v", name, electionTimeout, node.Status())
		}
	}
}

// Session returns a new session for a directory user with the operator role. The session is not replicated yet.
func Session(t testing.TB, node *consensus.Node, id *pki.Identity, user string) *sessions.Session {
	t.Helper()
	now := time.Now()
	g := sessions.Grant{User: user, Role: auth.Operator, Way: sessions.ByDirectory, At: id.Name(), Seen: node.Applied()}
	s, err := sessions.New(g, nil, now)
	if err == nil {
		err = s.Renew(id.Sign, now)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Guest creates a guest on node and applies commands to it. It fills in each command's Guest, ID and Term.
func Guest(t testing.TB, node *consensus.Node, name string, spec raftstate.Spec, commands ...raftstate.Command) {
	t.Helper()
	for _, c := range append([]raftstate.Command{{Kind: raftstate.Create, Spec: &spec, Desired: raftstate.DesiredRunning}}, commands...) {
		a, _ := node.Guest(name)
		c.Guest, c.Term, c.ID = name, a.Term, name+" "+string(c.Kind)
		v, err := node.Propose(t.Context(), c)
		if err == nil {
			err = node.WaitApplied(t.Context(), v.Index)
		}
		if err != nil || !v.Applied {
			t.Fatalf("%s of %s: %+v %v", c.Kind, name, v, err)
		}
	}
}
