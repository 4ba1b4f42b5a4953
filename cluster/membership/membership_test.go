package membership

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/pki/pkitest"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// The CA's key stays in the cluster, or a copy of it somewhere.
func TestOnlyKey(t *testing.T) {
	holder, other := peers.HostInfo{Certificate: &peers.Certificate{Issuer: true}}, peers.HostInfo{Certificate: &peers.Certificate{}}
	copied := peers.HostInfo{Certificate: &peers.Certificate{Copy: &pki.CopyProof{}}}
	for name, c := range map[string]struct {
		hosts map[string]peers.HostInfo
		want  bool
	}{
		"it has the key":           {map[string]peers.HostInfo{"a": holder, "b": other}, true},
		"another one has it":       {map[string]peers.HostInfo{"a": other, "b": holder}, false},
		"both have it":             {map[string]peers.HostInfo{"a": holder, "b": holder}, false},
		"a member knows of a copy": {map[string]peers.HostInfo{"a": holder, "b": copied}, false},
		"it does not answer":       {map[string]peers.HostInfo{"b": other}, false},
	} {
		if got := hasOnlyCAKey(c.hosts, "a"); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestVotersWithout(t *testing.T) {
	all := []consensus.Voter{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "w", Voter: true}, {Name: "spare"}}
	voters, silent := votersWithout(all, map[string]peers.HostInfo{"a": {}, "b": {}, "spare": {}}, "a")
	if voters != 2 || !slices.Equal(silent, []string{"w"}) {
		t.Errorf("%d voters, silent: %v", voters, silent)
	}
}

// A request whose answer was lost is sent again. The member is already removed then, which is not an error.
func TestAMemberIsTakenOutTwice(t *testing.T) {
	log := zap.NewNop()
	events := audit.OpenPatient(filepath.Join(t.TempDir(), "events.jsonl"), "a", audit.Limits{})
	defer events.Close()
	m := New(Deps{Host: "a", Node: consensustest.SingleNode(t, "a"), Operators: operations.NewLog("a", events, eventqueue.New(log), log)})
	if err := m.removeMember(t.Context(), "b", "remove a member", "op", nil); err != nil {
		t.Error(err)
	}
}

// A host that is quarantined for several reasons is readmitted for all of them, and the operator's operation is in the
// event log.
func TestReadmit(t *testing.T) {
	dir, log := t.TempDir(), zap.NewNop()
	node, recorder := consensustest.SingleNode(t, "a"), eventqueue.New(log)
	events := audit.OpenPatient(filepath.Join(dir, "events.jsonl"), "a", audit.Limits{})
	defer events.Close()
	m := New(Deps{
		Host: "a", Node: node, Operators: operations.NewLog("a", events, recorder, log),
		Quarantine: quarantine.New(quarantine.Deps{Host: "a", Log: log, Records: recorder, Tasks: taskgroup.New(t.Context()), Propose: node.Propose, Out: node.Quarantines, Document: node.Document}),
	})
	if err := m.Readmit(t.Context(), "a", "op"); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a host that is not kept out: %v", err)
	}
	if err := m.Readmit(t.Context(), "x", "op"); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("no member: %v", err)
	}
	for _, why := range []raftstate.QuarantineKind{raftstate.QuarantineFlapping, raftstate.QuarantineFailing} {
		if _, err := node.Commit(t.Context(), raftstate.Command{Kind: raftstate.QuarantineHost, Out: why, By: raftstate.ProcessID{Host: "a"}, Other: raftstate.ProcessID{Host: "b"}, Reason: "a test"}); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Readmit(t.Context(), "b", "op"); err != nil || len(node.Quarantines()) != 0 {
		t.Errorf("still kept out: %v %v", node.Quarantines(), err)
	}
	operations := 0
	for e, err := range audit.Read(filepath.Join(dir, "events.jsonl"), audit.Filter{}) {
		if operations++; err != nil || e.Actor != "op" {
			t.Errorf("%+v %v", e, err)
		}
	}
	if operations != 1 {
		t.Errorf("%d operations in the event log", operations)
	}
}

// A machine gets the name of a member that is dead, and never that of one that lives.
func TestTheDeadFreeTheirPlaces(t *testing.T) {
	log, founder := zap.NewNop(), pkitest.Found(t, "a")
	everybody := func(pki.Peer) error { return nil }
	listen := func(id *pki.Identity, issuer *pki.Issuer) *rpc.Port {
		p, err := rpc.Listen("127.0.0.1:0", id, issuer, everybody, log)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
		return p
	}
	endpoint := listen(founder.Identity, founder.Issuer)
	b := listen(founder.Join(t, endpoint.Addr().String(), "b", pki.RoleHost), nil)
	served := b.Serve(map[string]rpc.Handler{"host": func(context.Context, pki.Peer, []byte) (any, error) { return nil, errors.New("it has other faults") }})
	defer served.Close()
	gone := listen(founder.Identity, nil)
	gone.Close()
	others := []pki.Seed{{Name: "b", ClusterAddress: b.Addr().String()}, {Name: "c", ClusterAddress: gone.Addr().String()}}

	list, err := gossip.Open(gossip.Options{Name: "a", Address: "127.0.0.1:0", Key: founder.Cluster.GossipKey, Log: log, Changed: func(gossip.Member) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer list.Close()
	client := rpc.NewClient(founder.Identity)
	defer client.Close()
	events := audit.OpenPatient(filepath.Join(t.TempDir(), "events.jsonl"), "a", audit.Limits{})
	defer events.Close()
	m := New(Deps{Host: "a", Events: events, Gossip: list, Client: client, Others: func() []pki.Seed { return others }})
	for name, taken := range map[string]bool{"a": true, "b": true, "c": false, "d": false} {
		err := m.Admit(t.Context(), name, pki.RoleHost)
		if errors.Is(err, pki.ErrTaken) != taken || !taken && err != nil {
			t.Errorf("%s: %s", name, fmt.Sprint(err))
		}
	}
}

// A refusal names some of the guests that it is about, however many there are.
func TestProblemsOfManyGuests(t *testing.T) {
	var outcomes []maintenance.GuestOutcome
	for i := range 10_000 {
		outcomes = append(outcomes, maintenance.GuestOutcome{Guest: fmt.Sprint("g", i)}, maintenance.GuestOutcome{Guest: fmt.Sprint("h", i), Problem: "b has none"})
	}
	for n, want := range map[int]string{1: "", 2: "guest h0: b has none", 4: "guest h0: b has none. guest h1: b has none"} {
		if got := problems(outcomes[:n]); got != want {
			t.Errorf("%d guests: %q", n, got)
		}
	}
	if got := problems(outcomes); len(got) > 500 || !strings.HasSuffix(got, "guest h9: b has none. The same is true of 9990 more") {
		t.Errorf("%d bytes: %.600s", len(got), got)
	}
}
