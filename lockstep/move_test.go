package lockstep

import (
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// fakeLink is a network between the hosts. What is sent while it is cut vanishes, and all that follows on the same
// connection with it; so do packets that are too large for it.
type fakeLink struct {
	mu     sync.Mutex
	cut    bool
	narrow bool // takes no full packets
	late   bool // the send returns only after the other side has received it, and may have answered
	trap   bool // the next call cuts it
}

func (l *fakeLink) set(cut, narrow bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut, l.narrow = cut, narrow
}

// call reports whether one gets through.
func (l *fakeLink) call() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut, l.trap = l.cut || l.trap, false
	return !l.cut
}

func (l *fakeLink) over(c net.Conn, small bool) net.Conn {
	return &linkedConn{Conn: c, l: l, small: small}
}

type linkedConn struct {
	net.Conn
	l     *fakeLink
	small bool // packets
	lost  bool
	sent  uint64
}

func (c *linkedConn) Write(p []byte) (int, error) {
	c.l.mu.Lock()
	c.lost = c.lost || c.l.cut || c.l.narrow && !c.small && len(p) > 1400
	lost, late := c.lost, c.l.late
	if !lost {
		c.sent += uint64(len(p))
	}
	c.l.mu.Unlock()
	if lost {
		return len(p), nil
	}
	n, err := c.Conn.Write(p)
	for i := 0; late && i < 2000; i++ {
		runtime.Gosched() // not asleep: others wait for a mutex, and then no time passes here
	}
	return n, err
}

func (c *linkedConn) Delivered() (uint64, bool) {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	return c.sent, c.lost
}

// twoLinks is a protected guest whose peer is reached over two links.
func twoLinks(t *testing.T) (b *bench, first, second *fakeLink) {
	b = newBench(t, 0)
	first, second = &fakeLink{}, &fakeLink{}
	b.r.links = map[string]*fakeLink{"b:1": first, "b:2": second}
	b.begin()
	b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Address: "b:1", ExtraAddresses: []string{"b:2"}})
	b.untilMode("protected")
	b.until("both links are good", func() bool {
		s := b.status().Links
		return len(s) == 2 && s[0].Used && s[0].State == "good" && s[1].State == "good"
	})
	return b, first, second
}

func (b *bench) asked(k raftstate.Kind) bool {
	b.h.mu.Lock()
	defer b.h.mu.Unlock()
	return slices.Contains(b.h.kinds, k)
}

// A stream whose link is cut continues over the other one, without involving Raft. It returns to the first once that
// has worked for a while.
func TestStreamMovesToAnotherLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, first, second := twoLinks(t)
		// What was sent as a difference, and lost, is sent whole: another epoch, as far as digests go.
		change := func(text string) {
			if err := b.m.ram.Write(20*memory.PageSize, []byte(text)); err != nil {
				t.Error(err)
			}
		}
		b.m.guest(func() { change("before") })
		b.m.send("before")
		b.until("released", func() bool { return len(b.m.left()) == 1 })
		b.m.guest(func() { change("after") })
		second.mu.Lock()
		second.late = true
		second.mu.Unlock()
		first.set(true, false)
		cut := time.Now()
		b.m.send("someone waits")
		b.until("released over the other link", func() bool { return slices.Contains(b.m.left(), "someone waits") })
		if took := time.Since(cut); took > 2*ipc.DefaultSilence {
			t.Errorf("output has waited for %v", took)
		}
		s := b.status()
		if s.Mode != "protected" || !s.Links[1].Used || s.Links[0].State != "down" {
			t.Errorf("%s, %+v", s.Mode, s.Links)
		}
		b.until("it is reported", func() bool {
			b.h.mu.Lock()
			defer b.h.mu.Unlock()
			return len(b.h.links) == 1 && b.h.links[0].Address == "b:1" && b.h.links[0].State == "down"
		})
		first.set(false, false)
		b.until("back on the first link", func() bool { return b.status().Links[0].Used })
		b.m.send("another")
		b.until("released", func() bool { return slices.Contains(b.m.left(), "another") })
		if b.asked(raftstate.GoSolo) || b.r.fills != 1 {
			t.Errorf("asked %v, synced %d times", b.h.kinds, b.r.fills)
		}
		b.until("nothing in flight", func() bool {
			s := b.status()
			dirty, _ := b.m.DirtyCount()
			return s.EpochAcked == s.EpochCaptured && dirty == 0
		})
		b.same()
		b.close()
	})
}

// A link that fails when the stream is about to come back to it costs nothing: the stream has not left the other one yet.
func TestLinkFailsAtTheReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, first, _ := twoLinks(t)
		first.set(true, false)
		b.until("on the second link", func() bool { return b.status().Links[1].Used })
		first.set(false, false)
		b.until("the first link is good", func() bool { return b.status().Links[0].State == "good" })
		first.mu.Lock()
		first.trap = true
		first.mu.Unlock()
		b.until("the first link is down again", func() bool { return b.status().Links[0].State == "down" })
		b.m.send("someone waits")
		b.until("released", func() bool { return slices.Contains(b.m.left(), "someone waits") })
		if b.asked(raftstate.GoSolo) || !b.status().Links[1].Used {
			t.Errorf("asked %v, %+v", b.h.kinds, b.status().Links)
		}
		first.set(false, false)
		time.Sleep(time.Minute) // it is trusted later than the first time
		b.until("back on the first link", func() bool { return b.status().Links[0].Used })
		if b.asked(raftstate.GoSolo) {
			t.Errorf("asked %v", b.h.kinds)
		}
		b.close()
	})
}

// With all links cut the question goes to Raft, as with a single one.
func TestAllLinksCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, first, second := twoLinks(t)
		first.set(true, false)
		second.set(true, false)
		cut := time.Now()
		b.until("Raft is asked", func() bool { return b.asked(raftstate.GoSolo) })
		if took := time.Since(cut); took > 3*ipc.DefaultSilence {
			t.Errorf("asked after %v", took)
		}
		b.untilMode("solo")
		b.close()
	})
}

// A peer that exits is not a broken link: the next call shows that, without any wait.
func TestPeerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, _ := twoLinks(t)
		b.r.get(func() { b.r.gone = true })
		end := time.Now()
		b.r.cut()
		b.until("Raft is asked", func() bool { return b.asked(raftstate.GoSolo) })
		if took := time.Since(end); took > ipc.DefaultSilence/2 {
			t.Errorf("asked after %v", took)
		}
		b.close()
	})
}

// writeRandom has the guest write what can't be compressed.
func (b *bench) writeRandom(page int) {
	b.m.writePage(page, 0)
	for j := range b.m.ram.Page(page) {
		b.m.ram.Page(page)[j] = byte(rand.Uint32())
	}
}

// If only small packets arrive, that is detected and reported, and the stream moves to another link. If there is none,
// it uses small packets.
func TestFullPacketsVanish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, first, second := twoLinks(t)
		first.set(false, true)
		b.m.guest(func() {
			for i := range 20 {
				b.writeRandom(20 + i)
			}
		})
		from := time.Now()
		b.m.send("someone waits")
		b.until("released over the other link", func() bool { return slices.Contains(b.m.left(), "someone waits") })
		if took := time.Since(from); took > 3*ipc.DefaultSilence {
			t.Errorf("output has waited for %v", took)
		}
		b.until("the cause is named", func() bool {
			l := b.status().Links[0]
			return l.State == "narrow" && strings.Contains(l.Detail, "MTU") && !l.Used
		})
		second.set(true, false)
		b.m.send("another")
		b.until("released in small packets", func() bool { return slices.Contains(b.m.left(), "another") && b.status().Links[0].Used })
		if b.asked(raftstate.GoSolo) {
			t.Errorf("asked %v", b.h.kinds)
		}
		b.close()
	})
}

// oneLink is a protected guest whose peer is reached over a single link, of which this host knows what arrives.
func oneLink(t *testing.T) (*bench, *fakeLink) {
	b, l := newBench(t, 0), &fakeLink{}
	b.r.links = map[string]*fakeLink{"b:1": l}
	b.protect()
	b.until("nothing in flight", func() bool { s := b.status(); return s.EpochAcked == s.EpochCaptured })
	return b, l
}

// A single link on which full packets vanish is named, and used with small ones.
func TestFullPacketsVanishOnTheOnlyLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, l := oneLink(t)
		l.set(false, true)
		b.m.guest(func() { b.writeRandom(20) })
		b.m.send("someone waits")
		b.until("the cause is named", func() bool {
			l := b.status().Links[0]
			return l.State == "narrow" && strings.Contains(l.Detail, "MTU")
		})
		b.untilMode("protected")
		b.close()
	})
}

// The whole process stalled, and the replica took over. Nothing is wrong with the link, and no link fault is reported.
func TestAStallImpliesNothingAboutTheLink(t *testing.T) {
	for name, wakes := range map[string]func(*bench){
		"the pulse wakes first":    func(*bench) { time.Sleep(ipc.DefaultHeartbeat) },
		"the receiver wakes first": func(*bench) {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, _ := oneLink(t)
				b.h.setSilent(true) // Raft's answer comes later than the replica's
				b.jump(8 * time.Second)
				wakes(b)
				if err := b.r.w.Write(&checkpoint.HigherTerm{Term: 99}); err != nil {
					t.Fatal(err)
				}
				b.r.cut()
				b.until("the stream has ended", func() bool { return strings.Contains(b.status().Detail, "no stream") || b.status().Mode != "protected" })
				time.Sleep(time.Second)
				s := b.status()
				if l := s.Links[0]; l.State == "narrow" || strings.Contains(s.Detail+l.Detail, "packets are dropped") {
					t.Errorf("%s; link %+v", s.Detail, l)
				}
				b.close()
			})
		})
	}
}

// A late pulse has not seen what was delivered meanwhile. That is no sign of an MTU problem.
func TestLatePulseIsNoMTUProblem(t *testing.T) {
	for name, pulse := range map[string]func(*bench, *fakeLink){
		"the stream ends first": func(*bench, *fakeLink) {},
		"it finds one frame in flight": func(b *bench, l *fakeLink) {
			l.set(true, false)
			b.m.send("someone waits")
			synctest.Wait()
			l.set(false, false)
			b.e.tick()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, l := oneLink(t)
				b.h.setSilent(true)
				for range 2 { // the second finds no further progress
					synctest.Wait()
					b.e.tick()
				}
				b.jump(ipc.DefaultSilence * 3 / 4) // too short to count as a stall
				pulse(b, l)
				if err := b.r.w.Write(&checkpoint.Heartbeat{}); err != nil {
					t.Fatal(err)
				}
				b.r.cut()
				synctest.Wait()
				if s := b.status(); s.Links[0].State == "narrow" || strings.Contains(s.Detail, "MTU") {
					t.Errorf("%s; link %+v", s.Detail, s.Links[0])
				}
				b.close()
			})
		})
	}
}

// A probe has no answer yet when this process stands still. That is no sign of a link that fails, nor of packets that vanish.
func TestAStallImpliesNothingAboutProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, second := twoLinks(t)
		second.set(true, false)
		time.Sleep(2 * ipc.DefaultHeartbeat)
		second.set(false, false)
		b.jump(8 * time.Second)
		time.Sleep(4 * ipc.DefaultHeartbeat)
		if l := b.status().Links[1]; l.Detail != "" && l.Detail != "silent" {
			t.Errorf("%+v", l)
		}
		b.until("the link is good again", func() bool { return b.status().Links[1].State == "good" })
		b.close()
	})
}
