package lockstep

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
)

func (b *bench) quiet() {
	b.t.Helper()
	b.until("nothing in flight", func() bool { s := b.status(); return s.EpochAcked == s.EpochCaptured })
}

// A process that exits leaves the guest to its replica. It neither asks to continue alone nor releases output that is
// not replicated.
func TestLeaveAsksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.quiet()
		b.r.setKeep(true)
		b.m.send("held")
		b.e.Disconnect()
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		if a := b.h.now(); a.Mode != raftstate.Protected || len(b.m.left()) > 0 {
			t.Errorf("the guest is %s, and %q has left", a.Mode, b.m.left())
		}
		b.close()
	})
}

// The last output waits behind earlier output that another goroutine is releasing.
func TestLastOutputBehindOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.quiet()
		b.r.get(func() { b.r.keep, b.r.gone = true, true })
		for i := range 100 {
			b.m.send(fmt.Sprintf("frame %d", i))
		}
		b.m.check = func(string) { time.Sleep(50 * time.Microsecond) }
		b.r.cut()
		for len(b.m.left()) < 4 { // it goes solo
			time.Sleep(10 * time.Microsecond)
		}
		b.m.guest(func() { b.m.out.Console([]byte("last words")) })
		b.e.PowerOff(raftstate.CausePoweroff, "the guest is off")
		b.until("ended", func() bool { return len(b.h.ended) == 1 })
		time.Sleep(time.Second)
		if got := b.m.left(); !slices.Contains(got, "console: last words") {
			t.Errorf("%d of 101 have left", len(got))
		}
		b.close()
	})
}

// A guest that has written much while its replica could not be reached does not stand still for a copy of all that.
func TestSyncedAfterALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.e.cfg.DirtyBudget = 8
		b.protect()
		b.quiet()
		b.outage()
		time.Sleep(10 * time.Minute)
		b.r.get(func() { b.r.gone = false })
		b.untilMode("protected")
		if b.r.fills != 2 || b.r.resumes != 0 {
			t.Errorf("%d syncs, %d resumptions", b.r.fills, b.r.resumes)
		}
		b.close()
	})
}

// slowMachine captures slowly. As with the real one, its record of written pages can be switched meanwhile.
type slowMachine struct {
	*fakeMachine
	slow, in chan struct{}
}

func (m *slowMachine) DirtyCount() (int, error)      { return 1, nil }
func (m *slowMachine) SetDirtyLogging(on bool) error { m.logging = on; return nil }
func (m *slowMachine) Rewatch() error {
	m.logging, m.watched, m.dirty = true, 0, map[int]bool{}
	return nil
}

type slowPause struct {
	Pause
	m *slowMachine
}

func (p *slowPause) Capture(c *vmm.Capture) error {
	if s := p.m.slow; s != nil {
		p.m.slow = nil
		close(p.m.in)
		<-s
	}
	return p.Pause.Capture(c)
}

// duringCapture returns a protected guest in the middle of a capture, which lasts until slow is closed.
func duringCapture(t *testing.T) (b *bench, slow chan struct{}) {
	b = newBench(t, 0)
	m := &slowMachine{fakeMachine: b.m, in: make(chan struct{})}
	b.e.cfg.Machine, b.e.cfg.Host = m, &protectHost{fakeHost: b.h, r: b.r}
	b.m.onPause = func(p Pause) bool { return b.e.OnPause(&slowPause{p, m}) }
	b.protect()
	b.quiet()
	slow = make(chan struct{})
	m.slow = slow
	b.m.send("one")
	<-m.in
	return b, slow
}

// The replica's process ends during a capture. next is its successor, if any.
func captureOutlivesStream(t *testing.T, next ipc.Peer) *bench {
	b, slow := duringCapture(t)
	b.r.get(func() { b.r.processID, b.r.gone = next.ProcessID, next.ProcessID.IsZero() })
	b.r.cut()
	b.untilMode("solo")
	b.e.SetPeer(next)
	time.Sleep(time.Second)
	close(slow)
	return b
}

func TestCaptureOutlivesTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := captureOutlivesStream(t, ipc.Peer{})
		time.Sleep(time.Second)
		if !b.m.send("two") {
			t.Errorf("the guest is dead: %s", b.status().Detail)
		}
		b.close()
	})
}

func TestMirrorModeBeginsDuringACapture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, slow := duringCapture(t)
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Mirrors: true, Address: "b:1"})
		b.h.commit(raftstate.Command{Kind: raftstate.SetMode, Guest: "g", ID: "mode", Term: b.h.now().Term, Mode: raftstate.Mirror})
		b.until("mirrored", func() bool { return b.h.now().Mirrored })
		close(slow)
		time.Sleep(time.Second)
		synctest.Wait() // slowMachine switches dirty logging without a lock
		if !b.m.send("two") {
			t.Errorf("the guest is dead: %s", b.status().Detail)
		}
		b.close()
	})
}

// protectHost checks the replica when its entitlement is requested.
type protectHost struct {
	*fakeHost
	r     *fakeReplica
	blank int // pages that the last one lacked
}

func (h *protectHost) Propose(c raftstate.Command) {
	if c.Kind == raftstate.Protect {
		h.r.get(func() {
			h.blank = 0
			for i := range testPages {
				if p := h.r.ram.Page(i); p[0] == 0xee && p[4095] == 0xee {
					h.blank++
				}
			}
		})
	}
	h.fakeHost.Propose(c)
}

func TestCaptureIsNotTheNextReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := captureOutlivesStream(t, ipc.Peer{ProcessID: raftstate.ProcessID{Host: "b", Incarnation: 0xb2}, Address: "b:1"})
		b.until("protected", func() bool { return b.h.now().Mode == raftstate.Protected })
		if n := b.e.cfg.Host.(*protectHost).blank; n > 0 {
			t.Errorf("a replica was to be entitled that lacked %d of %d pages", n, testPages)
		}
		b.close()
	})
}

// A disk fails while the process exits. Both end the Engine, and the race detector finds nothing.
func TestAFaultAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.begin()
		b.untilMode("solo")
		go b.e.Close()
		time.Sleep(time.Second)
		b.e.Fault(raftstate.CauseDisk, "disk")
		<-b.e.Ended()
		<-b.h.ended
	})
}
