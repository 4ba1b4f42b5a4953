package lockstep

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// preconnect has the peer make a connection over the first link.
func (b *bench) preconnect() {
	b.t.Helper()
	c, err := b.r.dial(context.Background(), Route{ProcessID: processB, Address: "b:1"})
	if err != nil {
		b.t.Fatal(err)
	}
	b.mu.Lock()
	b.preconnected = c
	b.mu.Unlock()
}

// The new primary of a switchover takes the connection that the old one has made, for its first call.
func TestFirstCallAfterASwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.handOver()
		b.preconnect()
		if err := b.e.Begin(Start{Assignment: b.h.now(), Last: 41, Digest: checkpoint.Digest{1}, Marker: b.h.now().Term}); err != nil {
			t.Fatal(err)
		}
		b.r.get(func() { b.r.gone = true }) // for other calls
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		b.m.send("waits for the stream")
		b.until("the frame has left", func() bool { return len(b.m.left()) == 1 })
		b.close()
	})
}

// A switchover was requested, and rejected or abandoned. The connection that was made for it is on the link that now
// fails, so the stream that leaves that link must not use it.
func TestAStreamDoesNotMoveToWhatWasMadeForASwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, first, _ := twoLinks(t)
		b.preconnect()
		first.set(true, false)
		b.m.send("someone waits")
		b.until("released", func() bool { return slices.Contains(b.m.left(), "someone waits") })
		if b.asked(raftstate.GoSolo) {
			t.Errorf("asked %v", b.h.kinds)
		}
		if c, _ := b.ready(processB); c != nil {
			c.Close()
		}
		b.close()
	})
}

// The peer of a switchover ends the stream when it runs the guest. Until Raft confirms that, it is not dialed, whatever links there are.
func TestThePeerOfASwitchoverIsNotCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, _ := twoLinks(t)
		b.h.setSilent(true)
		b.e.Switchover()
		b.until("Raft is asked", func() bool { return b.asked(raftstate.Switchover) })
		b.r.cut()
		time.Sleep(20 * time.Millisecond) // less than until the question is repeated
		synctest.Wait()
		b.r.get(func() {
			if b.r.resumes != 0 {
				t.Error("the peer is called")
			}
		})
		b.h.setSilent(false)
		b.until("ended", func() bool { return len(b.h.ended) == 1 })
		if o := <-b.h.ended; o != primaryfsm.Exchanged || b.asked(raftstate.GoSolo) {
			t.Errorf("ended: %v, asked %v", o, b.h.kinds)
		}
		b.close()
	})
}

// The connection that a switchover will need is made over the link that the stream has taken: another one may have failed.
func TestPreconnectsOverTheStreamsLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, first, _ := twoLinks(t)
		first.set(true, false)
		b.until("the other link is used", func() bool { return b.status().Links[1].Used })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c, to, err := b.e.Preconnect(ctx)
		if err != nil || to != processB {
			t.Errorf("to %v: %v", to, err)
		} else {
			c.Close()
		}
		b.close()
	})
}
