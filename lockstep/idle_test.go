package lockstep

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
	"github.com/pollux-ha/pollux/lockstep/netcompare"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

func (m *fakeMachine) NotifyIdle(fn func()) { m.onIdle.Store(&fn) }

// halt makes the guest idle, and reports whether the engine was watching for that. No time passes.
func (m *fakeMachine) halt() (watched bool) {
	synctest.Wait()
	if fn := m.onIdle.Swap(nil); fn != nil && *fn != nil {
		watched = m.guest(*fn)
	}
	synctest.Wait()
	return watched
}

func replyTo(client int) []byte {
	f := tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 100)
	f[platform.FrameHeaderBytes+14+20+3] = byte(client) // its port
	return f
}

func TestALockHoldersReplyLeavesWhenTheGuestIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 4
		b := newBench(t, 0)
		defer b.close()
		b.protect()
		b.quiet()
		b.e.mu.Lock()
		b.e.senders = epochs.NewSenders(seedWithoutCollisions(clients, replyTo))
		b.e.mu.Unlock()
		sent := 0
		answer := func(from, to int) {
			b.e.mu.Lock()
			for range 50 {
				b.e.epochs.Acknowledged(4*time.Millisecond, 0)
			}
			b.e.mu.Unlock()
			b.m.guest(func() {
				for page := range epochs.GatherPages {
					b.m.writePage(page, 1)
				}
				for client := from; client < to; client++ {
					b.m.out.Transmit(0, replyTo(client))
					sent++
				}
			})
			synctest.Wait()
		}
		allLeft := func() bool { return len(b.m.left()) == sent }

		answer(0, clients)
		answer(0, 2)
		if b.m.halt() {
			t.Error("the guest is polled before any gathering has timed out")
		}
		b.until("the gathering timed out", allLeft)
		if answer(0, 2); allLeft() {
			t.Error("a busy guest's replies are not gathered")
		}
		if b.m.halt(); !allLeft() {
			t.Error("an idle guest's replies wait for blocked clients")
		}
		answer(0, 2)
		b.until("the replies of a guest that never halts left", allLeft)
		if b.m.halt() {
			t.Error("the guest is polled while no reply waits")
		}
		for range 20 {
			answer(0, clients)
		}
		if answer(0, 2); b.m.halt() {
			t.Error("the guest is still polled long after the contention")
		}
	})
}

func TestLockstepDoesNotWaitForARunThatAnsweredAnotherClient(t *testing.T) {
	for name, test := range map[string]struct {
		guest, run []int // the clients that each answers
		checkpoint bool
	}{
		"another client got the lock":    {[]int{1}, []int{2}, true},
		"the run is behind":              {[]int{1}, nil, false},
		"the run is ahead":               {nil, []int{2}, false},
		"it is behind, in another order": {[]int{1, 2}, []int{2}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, 0)
				defer b.close()
				b.protect()
				b.quiet()
				before, a := b.status().Epochs, &b.e.agree
				b.e.mu.Lock()
				a.wanted, a.matcher = raftstate.AlwaysLockstep, netcompare.NewAgreement(maxRunLeadBytes)
				a.stream, a.common, a.begun = b.e.peer.stream, b.e.core.Captured(), b.e.cfg.Now()
				b.e.mu.Unlock()
				for _, client := range test.guest {
					b.m.guest(func() { b.m.out.Transmit(0, replyTo(client)) })
				}
				b.e.mu.Lock()
				for _, client := range test.run {
					a.runSent(a.stream, &checkpoint.RunOutput{Frames: []checkpoint.Frame{{Epoch: a.common, Data: replyTo(client)}}})
				}
				b.e.unlock()
				b.m.halt()
				if n, left := b.status().Epochs-before, len(b.m.left()); n > 0 != test.checkpoint || left > 0 != test.checkpoint {
					t.Errorf("%d epochs, %d replies left", n, left)
				}
				if b.m.halt() {
					t.Error("the guest is polled again without news")
				}
			})
		})
	}
}

// tickingPause has the engine's pulse run during the capture.
type tickingPause struct {
	Pause
	e *Engine
}

func (p tickingPause) Capture(c *vmm.Capture) error {
	p.e.tick()
	return p.Pause.Capture(c)
}

func TestAnEventDuringACaptureCausesNoEmptyEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		defer b.close()
		b.protect()
		b.quiet()
		before := b.status().Epochs
		b.m.guest(func() { b.m.onPause = func(p Pause) bool { return b.e.OnPause(tickingPause{p, b.e}) } })
		b.m.send("reply")
		synctest.Wait()
		if n := b.status().Epochs - before; n != 1 {
			t.Errorf("%d epochs for one reply", n)
		}
	})
}
