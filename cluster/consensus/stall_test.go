package consensus

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A leader tries to transfer its leadership to a lagging voter, and loses it meanwhile. When it leads again, it rejects
// every entry forever. It reports that, and works again after a restart.
func TestTransferThatHangs(t *testing.T) {
	t.Parallel()
	net, a, b, w := trio(t)
	net.isolate("b", true)
	a.creates()
	var to raft.Server
	for _, s := range w.node.servers() {
		if string(s.ID) == b.node.Status().RaftID {
			to = s
		}
	}
	// The library retries the unresponsive voter with growing backoff, and checks for transfers between retries. One
	// transfer may wait there, and the next one hangs. It is stuck for good if leadership is lost before the next
	// retry.
	for deadline := time.Now().Add(limit); !w.node.transferStuck(t.Context()); {
		if time.Now().After(deadline) {
			t.Fatal("no transfer was stuck")
		}
		eventually(t, "a transfer hangs", func() bool {
			if w.node.raft.State() != raft.Leader {
				return false
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if err := w.node.transferLeadership(ctx, to); err == nil {
				t.Error("leadership went to an unreachable voter")
			}
			return w.node.transferStuck(t.Context())
		})
		net.isolate("w", true)
		eventually(t, "w leads no more", func() bool { return w.node.raft.State() != raft.Leader })
		net.set("a", "w", false)
		eventually(t, "w leads again", func() bool { return w.node.raft.State() == raft.Leader })
	}
	select {
	case err := <-w.stalled:
		if !errors.Is(err, ErrStalled) || !w.node.Stalled() {
			t.Error(err)
		}
	case <-time.After(limit):
		t.Fatalf("not detected: a %+v, w %+v", a.node.Status(), w.node.Status())
	}
	w.stop()
	w.start()
	a.must(raftstate.Command{Kind: raftstate.SetDesired, Desired: raftstate.DesiredRunning})
}

// creates creates the guest that the stall tests make decisions about.
func (m *machine) creates() {
	m.t.Helper()
	spec := raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: 1 << 20, CPUs: 1}
	m.must(raftstate.Command{Kind: raftstate.Create, Spec: &spec, Desired: raftstate.DesiredStopped})
}

// The leader's disk hangs: the others elect another leader and continue. It leads again once its disk responds.
func TestALeaderWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	_, a, b, w := trio(t)
	a.creates()
	w.disk.Lock()
	free := sync.OnceFunc(w.disk.Unlock)
	t.Cleanup(free) // before the machines are stopped
	a.must(raftstate.Command{Kind: raftstate.SetDesired, Desired: raftstate.DesiredRunning})
	for _, m := range []*machine{a, b} {
		m.sees("what was decided", func(g raftstate.Assignment) bool { return g.Desired == raftstate.DesiredRunning })
		if s := m.node.Status(); s.Leader == "w" {
			t.Errorf("%s still takes w for the leader", m.name)
		}
	}
	free()
	w.sees("what was decided without it", func(g raftstate.Assignment) bool { return g.Desired == raftstate.DesiredRunning })
	ready(t, w, a, b, w)
}

// The disks of all followers hang, and they still consider w the leader. It reports a stall until they write again.
func TestFollowersWhoseDisksHang(t *testing.T) {
	t.Parallel()
	_, a, b, w := trio(t)
	a.creates()
	a.disk.Lock()
	b.disk.Lock()
	free := sync.OnceFunc(func() { a.disk.Unlock(); b.disk.Unlock() })
	t.Cleanup(free) // before the machines are stopped
	if _, err := w.propose(raftstate.Command{Kind: raftstate.SetDesired, Desired: raftstate.DesiredRunning}); err == nil {
		t.Error("w has decided something alone")
	}
	eventually(t, "w reports a stall", w.node.Stalled)
	free()
	a.must(raftstate.Command{Kind: raftstate.SetDesired, Desired: raftstate.DesiredRunning})
	eventually(t, "that is over", func() bool { return !w.node.Stalled() })
}

func TestWaiting(t *testing.T) {
	now := time.Now()
	var w commitProgress
	for i, c := range []struct {
		leads           bool
		last, committed uint64
		want            time.Duration // a second passes before each
	}{
		{true, 7, 7, 0}, {true, 7, 7, 0}, {true, 8, 7, time.Second}, {true, 9, 7, 2 * time.Second}, {true, 9, 8, 0}, {true, 9, 8, time.Second},
		{false, 9, 8, 0}, {true, 9, 8, time.Second}, {true, 9, 9, 0},
	} {
		now = now.Add(time.Second)
		if got := w.observe(c.leads, c.last, c.committed, now); got != c.want {
			t.Errorf("poll %d: %v, want %v", i, got, c.want)
		}
	}
}
