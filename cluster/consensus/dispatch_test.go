package consensus

import (
	"bytes"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// snapshotOf takes a snapshot of what a machine has.
func snapshotOf(m *machine) (*raft.SnapshotMeta, []byte) {
	m.t.Helper()
	f := m.node.raft.Snapshot()
	if err := f.Error(); err != nil {
		m.t.Fatal(err)
	}
	meta, r, err := f.Open()
	if err != nil {
		m.t.Fatal(err)
	}
	defer r.Close()
	content, err := io.ReadAll(r)
	if err != nil {
		m.t.Fatal(err)
	}
	return meta, content
}

// header is what the leader's requests begin with.
func header(leader *machine) raft.RPCHeader {
	l := leader.node.Self()
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.RaftID), Addr: []byte(l.raftAddress())}
}

// installs sends a snapshot from one machine to another, in the name of the leader.
func installs(from, to, leader *machine, meta *raft.SnapshotMeta, content []byte) {
	from.t.Helper()
	o := to.node.Self()
	q := raft.InstallSnapshotRequest{
		RPCHeader: header(leader), SnapshotVersion: meta.Version, Term: leader.node.Status().Term, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
	}
	eventually(from.t, to.name+" takes a snapshot", func() bool { // connections of before a cut are dead
		var a raft.InstallSnapshotResponse
		return from.node.trans.InstallSnapshot(raft.ServerID(o.RaftID), o.raftAddress(), &q, &a, bytes.NewReader(content)) == nil && a.Success
	})
}

// A snapshot that arrives late does not roll a member back.
func TestAnOldSnapshotIsNotInstalled(t *testing.T) {
	t.Parallel()
	w := newNetwork()
	a := founder(t, w, "a")
	a.must(create("c1"))
	meta, content := snapshotOf(a)
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	b := a.joins("b", pki.RoleHost)
	wit := a.joins("w", pki.RoleWitness)
	ready(t, wit, a, b, wit)
	b.sees("the start", func(g raftstate.Assignment) bool { return g.Term == 1 })
	installs(wit, b, wit, meta, content)
	if g, _ := b.node.Guest("g"); g.Term != 1 {
		t.Errorf("b has gone back to %+v", g)
	}
	if n := len(b.node.Status().Voters); n != 3 {
		t.Errorf("b knows of %d voters", n)
	}
}

// A candidate has no leader, even if a snapshot from a lost leader arrived in the meantime.
func TestACandidateForgetsWhoSentASnapshot(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	w.isolate("b", true)
	eventually(t, "b is a candidate", func() bool { return b.node.raft.State() == raft.Candidate })
	a.must(create("c1"))
	meta, content := snapshotOf(wit)
	w.set("a", "b", false) // a does not vote for it either: it has a leader
	installs(a, b, wit, meta, content)
	b.sees("the guest", func(g raftstate.Assignment) bool { return g.Guest == "g" })
	eventually(t, "b is without a leader", func() bool { return b.node.Status().Leader == "" })
}

// The leader sends entries again when the answer was lost, also those that follow a snapshot.
func TestEntriesAfterASnapshotComeTwice(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	w.isolate("b", true)
	a.must(create("c1"))
	meta, content := snapshotOf(wit)
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	w.set("a", "b", false)
	installs(a, b, wit, meta, content)
	var next raft.Log
	if err := wit.node.store.GetLog(meta.Index+1, &next); err != nil {
		t.Fatal(err)
	}
	q := raft.AppendEntriesRequest{
		RPCHeader: header(wit), Term: wit.node.Status().Term, PrevLogEntry: meta.Index, PrevLogTerm: meta.Term,
		Entries: []*raft.Log{&next}, LeaderCommitIndex: next.Index,
	}
	o := b.node.Self()
	for _, when := range []string{"first", "second"} {
		eventually(t, "b takes the entries the "+when+" time", func() bool {
			var r raft.AppendEntriesResponse
			return a.node.trans.NetworkTransport.AppendEntries(raft.ServerID(o.RaftID), o.raftAddress(), &q, &r) == nil && r.Success && b.node.raft.AppliedIndex() == next.Index
		})
	}
}

// Entries that follow applied ones are accepted without checking the log, and that does not commit later entries in the
// log.
func TestBeyondWhatIsApplied(t *testing.T) {
	log := raft.NewInmemStore()
	for i := uint64(8); i <= 12; i++ { // a snapshot has brought the node to 7
		if err := log.StoreLog(&raft.Log{Index: i, Term: 2}); err != nil {
			t.Fatal(err)
		}
	}
	request := func(prev, term uint64) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{PrevLogEntry: prev, PrevLogTerm: term, LeaderCommitIndex: 12, Entries: []*raft.Log{{Index: prev + 1}, {Index: prev + 2}, {Index: prev + 3}}}
	}
	for _, q := range []*raft.AppendEntriesRequest{{}, request(8, 2), request(9, 2), request(9, 3)} {
		if skipApplied(q, 8, log) != q {
			t.Errorf("changed, though the log has the answer: %+v", q)
		}
	}
	for prev, left := range map[uint64]int{4: 0, 6: 1, 7: 2} {
		q := request(prev, 1)
		own := skipApplied(q, 8, log)
		if own.PrevLogEntry != 0 || len(own.Entries) != left || own.LeaderCommitIndex != prev+3 || len(q.Entries) != 3 {
			t.Errorf("after %d: %+v of %+v", prev, own, q)
		}
	}
}
