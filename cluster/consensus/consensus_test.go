package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	// The library forgets some of its answers when it is shut down (answer), and a transfer that hangs (TestTransferThatHangs).
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/raft.(*deferError).Error"),
		goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*Raft).leaderLoop.func2"),
		goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*Raft).leadershipTransfer"))
}

var (
	pa = raftstate.ProcessID{Host: "a", Incarnation: 1}
	pb = raftstate.ProcessID{Host: "b", Incarnation: 1}
)

func create(id string) raftstate.Command {
	return raftstate.Command{Kind: raftstate.Create, ID: id, Spec: &raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}}
}

func TestThreeVoters(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)

	// A proposal goes through from everywhere, and everybody applies it.
	b.must(create("c1"))
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	v := a.must(raftstate.Command{Kind: raftstate.Protect, ID: "p1", Term: 1, By: pa, Other: pb, Epoch: 3})
	for _, m := range []*machine{a, b, wit} {
		m.sees("the protected guest", func(g raftstate.Assignment) bool { return g.Term == 2 && g.Replica == pb })
	}
	// Sent once more, it is the same.
	again, err := a.propose(raftstate.Command{Kind: raftstate.Protect, ID: "p1", Term: 1, By: pa, Other: pb, Epoch: 3})
	if err != nil || !again.Applied || again.Index != v.Index {
		t.Errorf("duplicate: %+v %v", again, err)
	}
	// A refusal is a verdict, not an error.
	if v, err := b.propose(raftstate.Command{Kind: raftstate.Promote, ID: "x1", Term: 1, By: pb}); err != nil || v.Applied || v.Reason == "" {
		t.Errorf("stale promote: %+v %v", v, err)
	}
	// To an operator it is one. A setting is as good in the guest's next term, and a guest that is known here is known at once.
	if _, err := b.node.Commit(t.Context(), raftstate.Command{Kind: raftstate.SetSlow, Guest: "g", Term: 1, DropReplicaMS: 2000}); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a setting for an earlier term: %v", err)
	}
	if err := b.node.CommitSetting(t.Context(), raftstate.Command{Kind: raftstate.SetSlow, Guest: "g", Term: 1, DropReplicaMS: 2000}); err != nil {
		t.Errorf("a setting that a change of the term has overtaken: %v", err)
	}
	if g, err := b.node.FindRunning("g"); err != nil || g.Spec.DropReplicaMS != 2000 {
		t.Errorf("after the setting: %+v %v", g, err)
	}
	if _, err := b.node.Find("h"); !errors.Is(err, errdefs.ErrNoGuest) {
		t.Errorf("a guest that does not exist: %v", err)
	}
	// A host speaks for its own processes only; the witness for none.
	for _, m := range []*machine{b, wit} {
		if _, err := m.propose(raftstate.Command{Kind: raftstate.GoSolo, ID: "x2", Term: 2, By: pa}); !errors.Is(err, ErrForbidden) {
			t.Errorf("%s spoke for a: %v", m.name, err)
		}
	}
	if _, err := a.propose(raftstate.Command{Kind: raftstate.NoOp, ID: "x3"}); !errors.Is(err, ErrForbidden) {
		t.Errorf("an empty entry from outside: %v", err)
	}

	// b reaches only a, not the leader: its proposal goes through a.
	w.set("b", "w", true)
	b.must(raftstate.Command{Kind: raftstate.Disclaim, ID: "d1", Term: 2, By: pb})
	a.sees("b's report", func(g raftstate.Assignment) bool { return len(g.Gone) == 1 })
	w.set("b", "w", false)
	b.sees("its own report", func(g raftstate.Assignment) bool { return len(g.Gone) == 1 })

	// The leader is lost: the hosts elect, and go on; back again, it becomes the leader again.
	wit.stop()
	a.must(raftstate.Command{Kind: raftstate.GoSolo, ID: "g1", Term: 2, By: pa})
	b.sees("solo", func(g raftstate.Assignment) bool { return g.Term == 3 })
	wit.start()
	ready(t, wit, a, b, wit)
	wit.sees("solo", func(g raftstate.Assignment) bool { return g.Term == 3 })

	// A host is lost: no election, since it did not lead.
	term := wit.node.Status().Term
	b.stop()
	a.must(raftstate.Command{Kind: raftstate.Mark, ID: "m1", Term: 3, By: pa})
	if now := wit.node.Status(); now.Term != term || now.Leader != "w" {
		t.Errorf("the loss of a host cost an election: term %d, was %d", now.Term, term)
	}
	b.start()
	b.sees("the Mark command", func(g raftstate.Assignment) bool { return g.CurrentDisk == raftstate.DiskCopy{Host: "a", Term: 1} })
}

func TestAMinorityDoesNotKnow(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	a.must(create("c1"))
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	a.must(raftstate.Command{Kind: raftstate.Protect, ID: "p1", Term: 1, By: pa, Other: pb})
	a.sees("the protected guest", func(g raftstate.Assignment) bool { return g.Mode == raftstate.Protected })

	// The leader itself is isolated: it cannot commit what it accepts, so the outcome is unknown.
	w.isolate("w", true)
	s, err := wit.id.Sign(purposePropose, mustEncode(t, entry{Command: &raftstate.Command{Kind: raftstate.SetDesired, Guest: "g", ID: "lost", Desired: raftstate.DesiredRunning}}))
	if err != nil {
		t.Fatal(err)
	}
	if wit.node.raft.State() == raft.Leader {
		if _, err := wit.node.applyAsLeader(t.Context(), s); err == nil {
			t.Error("a leader without a majority committed")
		} else if !errors.Is(err, ErrUnknown) && !errors.Is(err, errNotLeader) {
			t.Errorf("a leader without a majority: %v", err)
		}
	}
	// A host alone: no leader can be reached, so it is certain that nothing was submitted.
	w.isolate("a", true)
	eventually(t, "a has no leader", func() bool { return a.node.Status().Leader == "" })
	_, err = a.propose(raftstate.Command{Kind: raftstate.GoSolo, ID: "g1", Term: 2, By: pa})
	if !errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrUnknown) {
		t.Errorf("a alone: %v", err)
	}
	if g, _ := a.node.Guest("g"); g.Mode != raftstate.Protected {
		t.Errorf("a alone changed its mind: %+v", g)
	}

	// b and the witness are a majority.
	w.set("b", "w", false)
	b.must(raftstate.Command{Kind: raftstate.Promote, ID: "t1", Term: 2, By: pb, Epoch: 9})
	// a comes back, learns it, and its late question is refused.
	w.isolate("a", false)
	a.sees("the failover", func(g raftstate.Assignment) bool { return g.Primary == pb && g.Term == 3 })
	var v raftstate.Verdict
	eventually(t, "an answer for a", func() bool {
		v, err = a.propose(raftstate.Command{Kind: raftstate.GoSolo, ID: "g1", Term: 2, By: pa})
		return err == nil
	})
	if v.Applied {
		t.Error("both got the guest")
	}
}

func mustEncode(t testing.TB, e entry) []byte {
	b, err := encodeEntry(e)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// An answer that is lost on its way back leaves the proposer without knowledge, though the command was
// committed; asked again, it learns the same verdict.
func TestALostAnswerIsUnknown(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	a.must(create("c1"))
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	var once sync.Once
	wit.mu.Lock()
	wit.onApply = func(g raftstate.Assignment) {
		if g.Term == 2 {
			once.Do(func() { w.isolate("a", true) }) // after the commit, before the answer
		}
	}
	wit.mu.Unlock()
	c := raftstate.Command{Kind: raftstate.GoSolo, ID: "g1", Term: 1, By: pa}
	if _, err := a.propose(c); !errors.Is(err, ErrUnknown) {
		t.Fatalf("the answer was lost: %v", err)
	}
	b.sees("the new term", func(g raftstate.Assignment) bool { return g.Term == 2 })
	w.isolate("a", false)
	a.must(c)
}

func TestALostLogComesBackAsAnother(t *testing.T) {
	t.Parallel()
	_, a, b, wit := trio(t)
	a.must(create("c1"))
	old := b.node.Self().RaftID
	b.stop()
	if err := os.RemoveAll(filepath.Join(b.dir, "raft")); err != nil {
		t.Fatal(err)
	}
	b.start()
	if b.node.Self().RaftID == old {
		t.Fatal("b came back under its old id without its log")
	}
	ready(t, wit, a, b, wit)
	b.sees("the guest", func(g raftstate.Assignment) bool { return g.Guest == "g" })
	eventually(t, "the old id is gone", func() bool {
		for _, v := range a.node.Status().Voters {
			if v.RaftID == old {
				return false
			}
		}
		return true
	})
}

func TestARemovedMemberIsTurnedAway(t *testing.T) {
	t.Parallel()
	_, a, b, wit := trio(t)
	v, err := a.node.Remove(t.Context(), "b", "op")
	if !errors.Is(err, ErrUnknown) && (err != nil || !v.Applied) { // a slow answer is none; what came of it shows below
		t.Fatalf("%+v %v", v, err)
	}
	eventually(t, "b is out of Raft's configuration", func() bool { return len(wit.node.Status().Voters) == 2 && len(a.node.Status().Voters) == 2 })
	a.must(create("c1"))
	var s Status
	err = b.client.Call(t.Context(), rpc.At("w", wit.address), "raft", struct{}{}, &s)
	if err == nil {
		t.Error("a removed member's call was answered")
	}
	if _, ok := a.node.Member("b"); ok {
		t.Error("b is a member still")
	}
}

func TestNoMemberRegistersAsAnother(t *testing.T) {
	t.Parallel()
	_, a, b, _ := trio(t)
	self := a.node.Self()
	if _, err := b.node.submit(t.Context(), entry{Enter: &self}); !errors.Is(err, ErrForbidden) {
		t.Errorf("b registered as a: %v", err)
	}
}

// A restarted member has everything from its own log and a snapshot.
func TestRestartFromASnapshot(t *testing.T) {
	w := newNetwork()
	a := founder(t, w, "a")
	eventually(t, "a is registered", func() bool { _, is := a.node.Member("a"); return is })
	a.must(create("c1"))
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	if err := a.node.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	a.must(raftstate.Command{Kind: raftstate.GoSolo, ID: "g1", Term: 1, By: pa})
	a.stop()
	a.start()
	a.sees("the guest", func(g raftstate.Assignment) bool { return g.Term == 2 && g.Primary == pa })
	eventually(t, "a is current", a.node.Current)
	if m, ok := a.node.Member("a"); !ok || m.Role != pki.RoleHost {
		t.Errorf("the membership table: %+v", a.node.Members())
	}
}

// How long a follower takes from the leader's verdict to its own log having applied the entry.
func TestFollowersApplyAtOnce(t *testing.T) {
	t.Parallel()
	_, a, b, _ := trio(t)
	a.must(create("c1"))
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	var worst, sum time.Duration
	const rounds = 20
	for i := range raftstate.Term(rounds) {
		begun := time.Now()
		a.must(raftstate.Command{Kind: raftstate.GoSolo, ID: "g" + string(rune('a'+i)), Term: i + 1, By: pa})
		b.sees("the new term", func(g raftstate.Assignment) bool { return g.Term == i+2 })
		d := time.Since(begun)
		t.Log(d)
		sum, worst = sum+d, max(worst, d)
	}
	t.Logf("from a proposal on one host to its application on the other: mean %v, worst %v", sum/rounds, worst)
}

// A witness's virtual machine is taken back to a snapshot. The others remember how far it had got: its old log has no vote, and it joins
// under a new id.
func TestAVoterThatGoesBackInTime(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	a.must(create("c1"))
	dir, backup := filepath.Join(wit.dir, "raft"), filepath.Join(t.TempDir(), "raft")
	wit.stop()
	if err := os.CopyFS(backup, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	wit.start()
	ready(t, wit, a, b, wit)
	old := wit.node.Self().RaftID
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	decided := wit.node.Status().Commit
	eventually(t, "a knows how far the witness has got", func() bool {
		_, err := a.node.fetchStatus(t.Context(), "raft", string(wit.node.Self().raftAddress()), time.Second)
		return err == nil && a.node.peerCommits.get(old) >= decided
	})
	wit.stop()
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(backup))); err != nil {
		t.Fatal(err)
	}
	// No member answers when it starts. It learns what it has forgotten once one does, and knows it at its next start.
	w.isolate("w", true)
	wit.start()
	w.isolate("w", false)
	eventually(t, "the witness learns that its log was rolled back", func() bool {
		signal(wit.node.recheck)
		return len(wit.stalled) > 0
	})
	if err := <-wit.stalled; !errors.Is(err, ErrReverted) {
		t.Fatal(err)
	}
	wit.stop()
	w.isolate("w", true)
	wit.start()
	w.isolate("w", false)
	if wit.node.Self().RaftID == old {
		t.Fatal("the witness takes part with a log that has forgotten a decision")
	}
	ready(t, wit, a, b, wit)
	wit.sees("the start", func(g raftstate.Assignment) bool { return g.Primary == pa })
	if kept, err := filepath.Glob(dir + revertedSuffix + "*"); err != nil || len(kept) != 1 {
		t.Errorf("the old log: %v, %v", kept, err)
	}
	// What a remembers outlives its own restart.
	id := wit.node.Self().RaftID
	eventually(t, "a knows how far the witness has got under its new id", func() bool {
		_, err := a.node.fetchStatus(t.Context(), "raft", string(wit.node.Self().raftAddress()), time.Second)
		return err == nil && a.node.peerCommits.get(id) > 0
	})
	knows := a.node.peerCommits.get(id)
	if err := a.node.peerCommits.save(a.node.servers(), time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	a.stop()
	a.start()
	if got := a.node.peerCommits.get(id); got < knows {
		t.Errorf("a remembers entry %d of the witness, after its restart %d", knows, got)
	}
}

// A voter that has forgotten what it promised does not help elect a member that never received it.
func TestALostLogGivesNoVote(t *testing.T) {
	t.Parallel()
	w, a, b, wit := trio(t)
	a.must(create("c1"))
	b.sees("the guest", func(g raftstate.Assignment) bool { return g.Guest == "g" })
	w.isolate("b", true)
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	a.stop()
	wit.stop()
	if err := os.RemoveAll(filepath.Join(wit.dir, "raft")); err != nil {
		t.Fatal(err)
	}
	wit.start()
	w.isolate("b", false)
	// b and the witness are two of three addresses, and no majority: b asks for votes in vain.
	eventually(t, "b was refused a vote", func() bool { return wit.node.trans.rejectedVotes.Load() > 0 })
	if s := b.node.raft.State(); s == raft.Leader {
		t.Fatal("b leads without the entry that a and the witness had committed")
	}
	a.start()
	ready(t, wit, a, b, wit)
	b.sees("the start", func(g raftstate.Assignment) bool { return g.Primary == pa && g.Term == 1 })
}
