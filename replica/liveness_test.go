package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// swappedMemory delays the next access to a page.
type swappedMemory struct {
	checkpoint.Base
	delay atomic.Int64
}

func (m *swappedMemory) Page(i int) []byte {
	time.Sleep(time.Duration(m.delay.Swap(0)))
	return m.Base.Page(i)
}

func TestSilenceBeginsAfterOwnWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, ram := time.Now().Add(-time.Hour), &swappedMemory{}
		r := newRig(t, func(c *Config) {
			c.Clock, c.Silence, c.Heartbeat = func() time.Duration { return time.Since(start) }, ipc.DefaultSilence, ipc.DefaultHeartbeat
			ram.Base, c.RAM = c.RAM, ram
		})
		p := r.protect()
		const work = 500 * time.Millisecond
		ram.delay.Store(int64(work))
		sent := time.Now()
		if _, err := p.enc.Encode(p.w, &checkpoint.Epoch{Number: 2, Term: 2, Pages: []uint32{1}, Data: noise(), State: []byte("s")}); err != nil {
			t.Fatal(err)
		}
		c := <-r.h.proposals
		if after := time.Since(sent) - work; c.Kind != raftstate.Promote || after < ipc.DefaultSilence || after > 2*ipc.DefaultSilence {
			t.Errorf("%s %v after the end of its work", c.Kind, after)
		}
	})
}

// slowHandover is a former primary whose disk hangs.
type slowHandover struct {
	Handler
	took time.Duration
}

func (h slowHandover) BecomeReplica(raftstate.Assignment) (*Image, error) {
	time.Sleep(h.took)
	return &Image{Epoch: 7}, nil
}

func TestWaitingToWelcomeIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now().Add(-time.Hour)
		r := newRig(t, func(c *Config) {
			c.Clock, c.Silence, c.Heartbeat = func() time.Duration { return time.Since(start) }, ipc.DefaultSilence, ipc.DefaultHeartbeat
			c.Handler = slowHandover{c.Handler, 3 * time.Second}
		})
		r.applied(1, raftstate.Solo, b2, raftstate.ProcessID{}, 0)
		r.settle()
		r.applied(3, raftstate.Protected, a1, b2, 7)
		if p := r.dial(checkpoint.Hello{Term: 3, Stream: 1, Resume: true}); p.welcome.LastEpoch != 7 {
			t.Errorf("welcome: %+v", p.welcome)
		}
		if len(r.h.proposals) > 0 {
			t.Errorf("it asks for the guest that it has just handed over: %+v", <-r.h.proposals)
		}
	})
}

func TestPacketLossIsRemembered(t *testing.T) {
	const start = 1<<32 - 100 // the counter wraps
	var l packetLoss
	for _, step := range []struct {
		received, outOfOrder uint32
		want                 bool
	}{
		{0, 0, false}, {10, 2, true}, {10, 2, true}, {9 + cleanSegments, 2, true}, {10 + cleanSegments, 2, false}, {11 + cleanSegments, 3, true},
	} {
		if l.sample(start+step.received, step.outOfOrder); l.recent != step.want {
			t.Errorf("%+v: lossy is %v", step, l.recent)
		}
	}
}
