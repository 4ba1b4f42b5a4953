package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// recovers has a machine that is stopped go on without others.
func (m *machine) recovers(without ...string) LogSummary {
	m.t.Helper()
	o, err := OpenOffline(filepath.Join(m.dir, "raft"), m.cluster.Role, m.name, testLog())
	if err != nil {
		m.t.Fatal(err)
	}
	r, err := o.Summarize()
	if err == nil {
		err = o.Recover(without)
	}
	if err := errors.Join(err, o.Close()); err != nil {
		m.t.Fatal(err)
	}
	return r
}

// The worst case of a recovery: those who were given up are alive, and a majority of all that they know. They go on
// among themselves, and later meet the cluster that goes on without them.
func TestARecoveryAndThoseGivenUp(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	s := a.joins("s", pki.RoleWitness)
	a.must(create("c1"))
	for _, m := range []*machine{b, s} { // a and w decide without them, so either may be behind
		m.sees("the guest", func(g raftstate.Assignment) bool { return g.Guest == "g" })
		eventually(t, m.name+" has four servers in its log", func() bool { return len(m.node.servers()) == 4 })
	}
	for _, pair := range [][2]string{{"a", "b"}, {"a", "s"}, {"w", "b"}, {"w", "s"}} {
		w.set(pair[0], pair[1], true)
	}
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "lost", By: pa})
	a.must(raftstate.Command{Kind: raftstate.GoSolo, ID: "lost too", Term: 1, By: pa})

	b.stop()
	if r := b.recovers("a", "w"); len(r.Members) != 4 || len(r.Guests) != 1 || len(r.Servers) != 4 || r.Last == 0 {
		t.Errorf("what b had: %+v", r)
	}
	b.start()
	b.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pb})
	s.sees("what was decided without a and w", func(g raftstate.Assignment) bool { return g.Primary == pb && g.Term == 1 })

	for _, pair := range [][2]string{{"a", "b"}, {"a", "s"}, {"w", "b"}, {"w", "s"}} {
		w.set(pair[0], pair[1], false)
	}
	awaitRemoval := func(m *machine) {
		t.Helper()
		select {
		case err := <-m.removal:
			if !errors.Is(err, ErrRemoved) {
				t.Errorf("%s: %v", m.name, err)
			}
		case <-time.After(limit):
			t.Fatalf("%s never learns that it was removed", m.name)
		}
	}
	awaitRemoval(a)
	awaitRemoval(wit)
	a.stop()
	w.isolate("a", true)
	a.start()
	awaitRemoval(a) // from its own notes
	wit.stop()
	if err := os.Remove(filepath.Join(wit.dir, "raft", removalFile)); err != nil {
		t.Fatal(err)
	}
	wit.cluster.Seeds = []pki.Seed{{Name: "b", ClusterAddress: b.address}} // as the daemon keeps them
	if err := wit.cluster.Store(wit.pki()); err != nil {
		t.Fatal(err)
	}
	wit.start()
	awaitRemoval(wit) // from b, before it has sent anything
	if a.node != nil || wit.node != nil {
		t.Error("a member that was given up takes part again")
	}
	b.must(raftstate.Command{Kind: raftstate.GoSolo, ID: "s2", Term: 1, By: pb})
	s.sees("the next term", func(g raftstate.Assignment) bool { return g.Primary == pb && g.Term == 2 })
	for _, m := range []*machine{b, s} {
		if members := m.node.Members(); len(members) != 2 || len(m.node.Status().Voters) != 2 {
			t.Errorf("%s knows %+v", m.name, members)
		}
	}

	b.stop()
	b.start()
	b.sees("all of it after a restart", func(g raftstate.Assignment) bool { return g.Primary == pb && g.Term == 2 })
}

// endure is the life of a voter that goes on alone after the loss of two others.
func endure(dir string, note func(string)) error {
	f, err := openFiles(raftDir(dir), pki.RoleHost, "a", zap.NewNop())
	if err != nil {
		return err
	}
	ids := []string{f.id, "host:b:01", "witness:w:01"}
	var conf raft.Configuration
	var logs []*raft.Log
	for i, id := range ids {
		name, role, _ := splitRaftID(id)
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(name)})
		b, err := encodeEntry(entry{Enter: &Member{Name: name, Role: role, RaftID: id, Serial: name, ClusterAddress: "127.0.0.1:1", GossipAddress: "127.0.0.1:2"}})
		if err != nil {
			return err
		}
		logs = append(logs, &raft.Log{Index: uint64(i) + 2, Term: 3, Type: raft.LogCommand, Data: b})
	}
	_, trans := raft.NewInmemTransport("a")
	if err := raft.BootstrapCluster(countingConfig(f.id), f.store, f.store, f.snaps, trans, conf); err != nil {
		return err
	}
	if err := errors.Join(f.store.SetUint64([]byte("CurrentTerm"), 3), f.store.StoreLogs(logs), f.store.Close()); err != nil {
		return err
	}
	note("one of three")
	o, err := OpenOffline(raftDir(dir), pki.RoleHost, "a", zap.NewNop())
	if err != nil {
		return err
	}
	if err := errors.Join(o.Recover([]string{"b", "w"}), o.Close()); err != nil {
		return err
	}
	note("alone")
	return nil
}

// Whenever power is lost during a recovery, the voter is either one of three as before, or alone as requested.
func TestARecoverySurvivesEveryCrash(t *testing.T) {
	shim.EveryCrash(t, shim.Record(t, endure), func(dir string, notes []string) error {
		if !slices.Contains(notes, "one of three") {
			return nil
		}
		o, err := OpenOffline(raftDir(dir), pki.RoleHost, "a", zap.NewNop())
		if err != nil {
			return err
		}
		defer o.Close()
		r, err := o.Summarize()
		if err != nil {
			return err
		}
		term, err := o.files.store.GetUint64([]byte("CurrentTerm"))
		switch alone := len(r.Servers) == 1; {
		case err != nil:
			return err
		case len(r.Members) != len(r.Servers) || !alone && slices.Contains(notes, "alone"):
			return fmt.Errorf("%d voters, %d members", len(r.Servers), len(r.Members))
		case term < r.LastTerm || alone != (r.LastTerm == recoveryTerms):
			return fmt.Errorf("term %d, its log is of term %d, alone: %t", term, r.LastTerm, alone)
		}
		return nil
	})
}
