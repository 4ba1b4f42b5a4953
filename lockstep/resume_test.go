package lockstep

import (
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// settled waits until the replica has acknowledged everything.
func (b *bench) settled() {
	b.t.Helper()
	b.until("nothing in flight", func() bool { s := b.status(); return s.EpochAcked == s.EpochCaptured })
}

// A stream goes on only after the very epoch that was captured here: another one of the same number is another guest.
func TestAReplicaOfSomethingElseIsResynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.settled()
		b.r.get(func() {
			b.r.sum[0]++
			b.r.ram.Page(5)[0]++
		})
		b.r.cut()
		b.until("resynced", func() bool {
			var fills int
			b.r.get(func() { fills = b.r.fills })
			return fills == 2
		})
		b.untilMode("protected")
		b.settled()
		b.same()
		b.close()
	})
}

// The stream ends when the last epoch of a synchronization is on its way, and the replica loses what it had. It has never
// acknowledged a whole image, so there is nothing to go on from.
func TestAnIncompleteSyncRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.r.keepWhole = true
		b.begin()
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Address: "b:1"})
		b.until("a whole epoch has been sent", func() bool {
			var whole bool
			b.r.get(func() { whole = b.r.whole })
			return whole
		})
		b.r.get(func() {
			b.r.last, b.r.sum, b.r.keepWhole = 0, checkpoint.Digest{}, false
			clear(b.r.ram.Bytes())
		})
		b.r.cut()
		b.untilMode("protected")
		b.settled()
		b.same()
		if b.r.fills != 2 {
			t.Errorf("%d synchronizations", b.r.fills)
		}
		b.close()
	})
}

// An acknowledgement names what the replica holds. One of something else commits nothing, and ends the stream.
func TestAnAcknowledgementOfSomethingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.settled()
		b.r.setKeep(true)
		b.m.send("held")
		synctest.Wait()
		b.h.setSilent(true)
		b.r.get(func() {
			if len(b.r.kept) != 1 {
				t.Fatalf("%d epochs wait for their acknowledgement", len(b.r.kept))
			}
			b.r.kept[0].Digest[0]++
		})
		b.r.setKeep(false)
		synctest.Wait()
		if got := b.m.left(); len(got) != 0 {
			t.Errorf("left: %q", got)
		}
		if s := b.status(); s.Mode != "deciding" {
			t.Errorf("the stream goes on: %s", s.Mode)
		}
		b.h.setSilent(false)
		b.until("the frame has left", func() bool { return len(b.m.left()) == 1 })
		b.close()
	})
}

// After a switchover both hosts hold the final epoch. Whatever the new primary writes before its replica has called belongs to
// the next one, in memory and on disks.
func TestFirstWritesAfterASwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 1<<20)
		b.h.apply(raftstate.Command{Kind: raftstate.Mark, Guest: "g", Term: b.h.now().Term, By: processA})
		b.h.apply(raftstate.Command{Kind: raftstate.Protect, Guest: "g", ID: "p", Term: b.h.now().Term, By: processA, Other: processB, Epoch: 41})
		copy(b.r.ram.Bytes(), b.m.ram.Bytes())
		copy(b.r.disks[0].data, b.m.disks[0].data)
		b.r.last, b.r.sum, b.r.whole = 41, checkpoint.Digest{1}, true
		// As a replica the machine may have begun to record what is written, or not.
		if err := b.m.SetDirtyLogging(true); err != nil {
			t.Fatal(err)
		}
		if err := b.e.Begin(Start{Assignment: b.h.now(), Last: 41, Digest: checkpoint.Digest{1}, Marker: b.h.now().Term}); err != nil {
			t.Fatal(err)
		}
		b.m.guest(func() { b.m.writePage(9, 99) })
		b.m.writeDisk(0, 8192, []byte("written first"))
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Address: "b:1"})
		b.m.send("said first")
		b.until("the frame has left", func() bool { return len(b.m.left()) == 1 })
		b.settled()
		b.same()
		if b.r.fills != 0 || b.r.pages >= testPages {
			t.Errorf("%d synchronizations, %d pages sent", b.r.fills, b.r.pages)
		}
		b.close()
	})
}

// The stream ends when all that was copied is on its way. A guest that writes nothing any more gets its replica all the same.
func TestAnIdleGuestIsResynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.sendAll()
		b.r.get(func() { b.r.kept = nil })
		b.r.cut()
		b.r.setKeep(false)
		b.untilMode("protected")
		b.settled()
		b.same()
		b.close()
	})
}
