package replica

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// probes is the primary's end of a conversation of probes over another link.
func (r *rig) probes(every time.Duration) (end func()) {
	here, there := net.Pipe()
	go r.side.Serve(there, "a")
	over := make(chan struct{})
	go func() {
		defer close(over)
		w, rd := checkpoint.NewWriter(here), checkpoint.NewReader(here, nil, checkpoint.DefaultLimits())
		for n := uint64(1); ; n++ {
			if w.Write(&checkpoint.Probe{Primary: a1, Replica: b2, Sequence: n, Padding: 100}) != nil {
				return
			}
			m, err := rd.Next()
			if err != nil {
				return
			}
			if p, ok := m.(*checkpoint.Probe); !ok || p.Sequence != n {
				r.t.Errorf("probe %d is answered by %+v", n, m)
			}
			time.Sleep(every)
		}
	}()
	r.t.Cleanup(func() {
		here.Close()
		<-over
	})
	return func() { here.Close() }
}

const shortSilence = 100 * time.Millisecond

// protected is a replica that may take over, at epoch 1.
func protected(t *testing.T) (*rig, *fakePrimary) {
	r := newRig(t, func(c *Config) {
		c.Silence, c.Heartbeat, c.RetryInterval, c.FirstContact = shortSilence, shortSilence/4, time.Hour, 4*shortSilence
		start := time.Now()
		c.Clock = func() time.Duration { return time.Hour + time.Since(start) }
	})
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	p.send(1, 1, 0, nil)
	p.acked(1)
	r.applied(2, raftstate.Protected, a1, b2, 1)
	return r, p
}

// asks is how long it takes until the guest is asked for.
func (r *rig) asks() time.Duration {
	from := time.Now()
	if c := <-r.h.proposals; c.Kind != raftstate.Promote {
		r.t.Errorf("%+v", c)
	}
	return time.Since(from)
}

// A primary whose probes arrive over another link gets time to move its stream there, but only a limited time.
func TestProbesBuyTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := protected(t)
		r.probes(shortSilence / 4)
		if took := r.asks(); took < moveSilences*shortSilence || took > (moveSilences+2)*shortSilence {
			t.Errorf("asks after %v", took)
		}
	})
}

// Without them, or where they end as well, silence means what it has always meant.
func TestProbesThatEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := protected(t)
		end := r.probes(shortSilence / 4)
		time.Sleep(shortSilence / 2)
		end()
		if took := r.asks(); took > 3*shortSilence/2 {
			t.Errorf("asks after %v", took)
		}
	})
}

// A broken connection does not mean a dead primary if it is alive on another link: its stream continues, and no
// failover is requested.
func TestStreamComesOverAnotherLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p := protected(t)
		r.probes(shortSilence / 4)
		time.Sleep(shortSilence / 2)
		p.conn.Close()
		time.Sleep(shortSilence / 2)
		next := r.dial(checkpoint.Hello{Term: 2, Resume: true})
		if next.welcome.Refused != "" || next.welcome.LastEpoch != 1 {
			t.Fatalf("%+v", next.welcome)
		}
		copy(next.ram, p.ram)
		next.send(2, 2, 0, nil)
		next.acked(2)
		if len(r.h.proposals) > 0 {
			t.Errorf("asks for the guest: %+v", <-r.h.proposals)
		}
	})
}

// A process that ends, ends on all links: nothing is waited for.
func TestDeadPrimaryOnSeveralLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p := protected(t)
		end := r.probes(shortSilence / 4)
		time.Sleep(shortSilence / 2)
		p.conn.Close()
		end()
		if took := r.asks(); took > shortSilence/10 {
			t.Errorf("asks after %v", took)
		}
	})
}
