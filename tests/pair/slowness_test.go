package pair

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func underLoad(t *testing.T, script func(w *world, before raftstate.Assignment)) {
	t.Helper()
	t.Setenv("TMPDIR", "/dev/shm")
	onServers(t, newStage(t), "", false, func(w *world) {
		w.sleep(silence)
		script(w, w.assignment())
	})
}

// Both sides notice a reset at once. The replica must lose that race, even against a primary that is slow to reach Raft.
func TestImpairedReplicaYields(t *testing.T) {
	underLoad(t, func(w *world, before raftstate.Assignment) {
		w.inject(&partFault{part: ipc.PartDisk, kind: hangs, host: before.Replica.Host, began: time.Now(), until: time.Now().Add(2 * time.Second)})
		w.sleep(time.Second)
		primary := w.hosts[before.Primary.Host]
		primary.away.Store(true)
		w.net.breakAll()
		w.sleep(silence)
		primary.away.Store(false)
		if w.sleep(time.Second); w.assignment().Primary != before.Primary {
			t.Error("the replica with the hung disk took the guest")
		}
	})
}

// The capture of a large guest holds the machine's locks, and with them the engine's pulse.
func TestLongCaptureIsNoSilence(t *testing.T) {
	underLoad(t, func(w *world, before raftstate.Assignment) {
		m := w.process(before.Primary).m
		m.lock.Lock()
		defer m.lock.Unlock()
		if w.sleep(3 * time.Second); w.assignment().Term != before.Term {
			t.Error("a capture of 3 s ended the protection")
		}
		if w.sleep(3 * time.Second); w.assignment().Primary != before.Replica {
			t.Error("a machine that is stuck for 6 s keeps its guest")
		}
	})
}

// No single epoch is late here, and the guest never stands still.
func TestSlowReplicaPolicy(t *testing.T) {
	for _, c := range []cell{{ipc.PartCPU, intermittent, onReplica, 12 * time.Second}, {ipc.PartLink, slower, onBoth, 12 * time.Second}} {
		underLoad(t, func(w *world, before raftstate.Assignment) {
			w.commit(raftstate.Command{Kind: raftstate.SetSlow, Guest: guestName, Term: before.Term, DropReplicaMS: 2000}, nil)
			if o := w.observe(c); !o.shows(goesSolo) || o.replies[len(o.replies)-1] < o.usual {
				t.Errorf("%s: decisions %v, replies a second %v", c.part, o.decisions, o.replies)
			}
		})
	}
}
