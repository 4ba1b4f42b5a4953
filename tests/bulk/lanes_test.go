package bulk

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func (p *pair) term() raftstate.Term { a, _ := p.a.roles.Applied(); return a.Term }

func (w *wire) lanesBusy() bool { c := w.conn(lanes); return c != nil && c.bytes.Load() > MiB }

// onLanes returns a protected guest whose writes have used all lanes.
func onLanes(t *testing.T, mode raftstate.OutputMode) (*pair, *guest) {
	p := newPair(t, options{ram: 96 * MiB, disk: diskBytes, mode: mode})
	g := newGuest(p.a.m)
	p.protect()
	p.await("the lanes", func() bool { g.run(p, writing, 16*MiB); return p.wire.lanesBusy() })
	return p, g
}

var laneFaults = map[string]func(*counted){
	"reset":      func(c *counted) { _ = c.SetLinger(0); c.Close() },
	"black hole": func(c *counted) { c.mute.Store(true) },
	"garbage":    func(c *counted) { must(c.TCPConn.Write(make([]byte, 64))) },
}

// The guest neither moves nor loses its protection.
func TestLostLane(t *testing.T) {
	for name, fault := range laneFaults {
		for _, mode := range []raftstate.OutputMode{"", raftstate.Mirror} {
			t.Run(name+"/"+string(mode), func(t *testing.T) {
				p, g := onLanes(t, mode)
				term := p.term()
				fault(p.wire.conn(2))
				p.await("a new stream", func() bool { g.run(p, ingesting, 32*MiB); return p.wire.conn(lanes+1) != nil })
				if p.verify(); p.term() != term || p.wire.dials.Load() != lanes+2 {
					t.Errorf("term %d after %d, and %d connections; want the same term, and one new connection", p.term(), term, p.wire.dials.Load())
				}
			})
		}
	}
}

// While the replica waits for a lane, forwarded requests close the main connection's window, so no heartbeat arrives.
func TestLostLaneBlocksHeartbeats(t *testing.T) {
	p := newPair(t, options{ram: 96 * MiB, disk: MiB, silence: 700 * time.Millisecond, readBuffer: 64 * KiB})
	g := newGuest(p.a.m)
	p.protect()
	p.await("the lanes", func() bool { g.run(p, load{(*guest).dirty}, 8*MiB); return p.wire.lanesBusy() })
	term, lane := p.term(), p.wire.conn(1)
	lane.mute.Store(true)
	before := lane.bytes.Load()
	p.await("a new stream", func() bool {
		if p.b.m.started.Load() {
			t.Fatal("the replica took over")
		}
		g.do(func() {
			if g.received(0, g.data(24*KiB)); lane.bytes.Load() == before {
				g.fill(0, MiB)
				g.fill(MiB, MiB)
			}
		})
		return p.wire.conn(lanes+1) != nil
	})
	p.settle()
	if p.verify(); p.term() != term {
		t.Errorf("term %d after %d", p.term(), term)
	}
}

func TestLostLaneDuringSync(t *testing.T) {
	for _, stage := range []string{"disk", "memory"} {
		t.Run(stage, func(t *testing.T) {
			p := newPair(t, options{ram: 256 * MiB, disk: 256 * MiB, link: 128 * MiB})
			for g, at := newGuest(p.a.m), int64(0); at < p.ram; at += MiB {
				if stage == "memory" {
					g.fill(uint64(at), MiB)
				} else {
					must(p.a.store.Disks()[0].WriteAt(g.data(MiB), at))
				}
			}
			p.connect()
			p.await("the lanes", func() bool { return p.wire.lanesBusy() || p.protected() })
			if c := p.wire.conn(1); c != nil { // on a busy machine the batches may stay too small
				c.mute.Store(true)
			}
			p.await("protection", p.protected)
			p.settle()
			if p.verify(); p.b.m.started.Load() {
				t.Error("the replica took over")
			}
		})
	}
}

// The replica is waiting for a lane when the primary dies. It has every write that was acknowledged to a client, and
// nothing of the incomplete epoch.
func TestFailoverOnLanes(t *testing.T) {
	p, g := onLanes(t, "")
	want, lane := bytes.Clone(g.ram.Bytes()), p.wire.conn(1)
	for i := range lanes {
		p.wire.conn(1 + i).mute.Store(true)
	}
	p.wire.maxConns.Store(1)
	before := lane.bytes.Load()
	g.step(nil, func() {
		for at := uint64(0); at < 32*MiB; at += MiB {
			g.fill(at, MiB)
		}
	})
	p.await("the epoch", func() bool { return lane.bytes.Load() > before })
	p.a.roles.Engine().Disconnect()
	p.await("the failover", p.b.m.started.Load)
	copy(g.ram.Bytes(), want)
	p.verify()
}

func TestWithoutLanes(t *testing.T) {
	for name, c := range map[string]struct {
		old             bool
		maxConns, dials int64
	}{"the replica runs 0.4.0": {true, 0, 1}, "a firewall limits connections": {false, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, options{ram: 96 * MiB, disk: diskBytes, old: c.old})
			p.wire.maxConns.Store(c.maxConns)
			p.protect()
			g, term := newGuest(p.a.m), p.term()
			p.await("the attempt", func() bool { g.run(p, writing, 64*MiB); return p.wire.dials.Load() >= c.dials })
			g.run(p, serving, 16*MiB)
			if p.verify(); p.term() != term || p.wire.dials.Load() != c.dials {
				t.Errorf("term %d after %d, and %d connections; want the same term, and %d", p.term(), term, p.wire.dials.Load(), c.dials)
			}
		})
	}
}

func TestNetworkDataCrossesOnce(t *testing.T) {
	const moved = 48 * MiB
	for name, l := range map[string]load{"ingest": ingesting, "serve": serving} {
		for _, old := range []bool{false, true} {
			p := newPair(t, options{ram: 512 * MiB, disk: diskBytes, old: old})
			g := newGuest(p.a.m)
			p.protect()
			g.run(p, writing, moved+readAhead*MiB)
			g.mib = diskBytes / MiB // the same blocks, for other pages
			g.run(p, l, readAhead*MiB)
			before := p.wire.bytes.Load()
			g.run(p, l, moved)
			got := float64(p.wire.bytes.Load()-before) / moved
			if p.verify(); !old && got > 1.3 || old && got < 1.9 {
				t.Errorf("%s, 0.4.0: %v: the data crossed the link %.2f times", name, old, got)
			}
		}
	}
}
