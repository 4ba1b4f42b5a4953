package lockstep

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// narrowConn carries so many pages a second.
type narrowConn struct {
	net.Conn
	rate  *atomic.Int64
	bytes atomic.Uint64
	queue chan []byte
	ctx   context.Context
}

func (c *narrowConn) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(slices.Clone(p), 1024) {
		c.queue <- piece
	}
	return len(p), nil
}

func (c *narrowConn) carry() {
	for c.ctx.Err() == nil {
		select {
		case p := <-c.queue:
			time.Sleep(time.Duration(len(p)) * time.Second / time.Duration(c.rate.Load()*checkpoint.PageSize))
			if _, err := c.Conn.Write(p); err != nil {
				return
			}
			c.bytes.Add(uint64(len(p)))
		case <-c.ctx.Done():
		}
	}
}

func (c *narrowConn) Delivered() (uint64, bool) { return c.bytes.Load(), len(c.queue) > 0 }

// stagedBench is a guest whose protection is staged, over a narrow link.
type stagedBench struct {
	*bench
	rate  atomic.Int64
	noise *rand.ChaCha8
	next  int
}

var stagedPeer = ipc.Peer{ProcessID: processB, Address: "b:1", Patches: true, Mirrors: true, Staged: true}

// whileCopying runs a test from the point at which the guest is mirrored, and then compares the copies.
func whileCopying(t *testing.T, pagesPerSecond int64, test func(*testing.T, *stagedBench)) {
	whileCopyingWithDisks(t, pagesPerSecond, 0, test)
}

func whileCopyingWithDisks(t *testing.T, pagesPerSecond int64, diskBytes int, test func(*testing.T, *stagedBench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &stagedBench{bench: newBench(t, diskBytes), noise: rand.NewChaCha8([32]byte{})}
		b.rate.Store(pagesPerSecond)
		cfg := b.e.cfg
		cfg.DirtyBudget, cfg.Dial = 64, func(ctx context.Context, r Route) (net.Conn, error) {
			c, err := b.r.dial(ctx, r)
			if err != nil {
				return nil, err
			}
			n := &narrowConn{Conn: c, rate: &b.rate, queue: make(chan []byte, 1<<15), ctx: b.e.ctx}
			go n.carry()
			return n, nil
		}
		e, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		b.e, b.h.e, b.m.out, b.m.onPause = e, e, e, e.OnPause
		defer time.Sleep(time.Second)
		defer b.close()
		b.begin()
		b.e.SetPeer(stagedPeer)
		b.untilMode(ipc.ModeMirrored)
		test(t, b)
		b.rate.Store(1 << 20)
		b.untilMode("protected")
		b.quiet()
		b.same()
	})
}

// dirty has the guest write its next pages, unless it is stopped.
func (b *stagedBench) dirty(pages int) {
	b.m.guest(func() {
		for range pages {
			b.next = (b.next + 1) % testPages
			b.m.writePage(b.next, 0)
			_, _ = b.noise.Read(b.m.ram.Page(b.next))
		}
	})
}

func (b *stagedBench) traffic() float64 {
	return float64(b.status().WireBytes) / (testPages * checkpoint.PageSize)
}

func TestThrottlingMakesTheCopyConverge(t *testing.T) {
	const rate = 250
	whileCopying(t, rate, func(t *testing.T, b *stagedBench) {
		throttle := 0
		for s := b.status(); s.Mode != "protected" && b.traffic() < 5; s = b.status() {
			if s.Sync != nil {
				throttle = max(throttle, s.Sync.ThrottlePercent)
			}
			b.dirty(1)
			time.Sleep(time.Second / (2 * rate))
		}
		if b.traffic() >= 5 || throttle == 0 {
			t.Errorf("%.1f times the memory was sent, with a throttle of %d %%", b.traffic(), throttle)
		}
		for range 500 { // protected, at ten times the link's speed
			b.dirty(25)
			time.Sleep(10 * time.Millisecond)
		}
		if synctest.Wait(); b.m.largest > rate {
			t.Errorf("an epoch has %d pages, more than a second of the link", b.m.largest)
		}
	})
}

func TestRepliesDuringMemoryCopy(t *testing.T) {
	const rate, think = 1000, 2 * time.Millisecond
	whileCopying(t, rate, func(t *testing.T, b *stagedBench) {
		start, replies, dirtied := time.Now(), 0, 0
		for ; b.status().Mode != "protected"; replies++ {
			due := int(time.Since(start).Seconds() * rate / 10)
			b.dirty(due - dirtied)
			dirtied = due
			left := b.status().FramesReleased
			if !b.m.guest(func() { b.e.Transmit(0, []byte("reply")) }) {
				t.Fatal("the guest is throttled")
			}
			for time.Sleep(think); b.status().FramesReleased == left; {
				time.Sleep(think)
			}
		}
		if ideal := int(time.Since(start) / think); 2*replies < ideal {
			t.Errorf("%d replies during the copy, and %d without any delay", replies, ideal)
		}
	})
}

func TestMemoryCopyResumes(t *testing.T) {
	whileCopying(t, 250, func(t *testing.T, b *stagedBench) {
		b.until("most has been sent", func() bool { return b.traffic() > 0.7 })
		b.r.cut()
		if b.untilMode("protected"); b.traffic() > 1.3 {
			t.Errorf("%.1f times the memory was sent", b.traffic())
		}
		before := b.traffic()
		b.r.get(func() { b.r.gone = true })
		b.r.cut()
		b.untilMode("solo")
		b.dirty(testPages / 2)
		b.r.get(func() { b.r.gone = false })
		b.untilMode(ipc.ModeMirrored)
		if b.untilMode("protected"); b.traffic()-before > 0.6 {
			t.Errorf("%.1f times the memory was sent after an outage in which half was written", b.traffic()-before)
		}
	})
}

// More disk writes than a resume can hold cost a resync of the disks, but not the pages that were copied.
func TestMemoryCopyOutlastsADiskResync(t *testing.T) {
	whileCopyingWithDisks(t, 250, checkpoint.PageSize, func(t *testing.T, b *stagedBench) {
		peer, synced := stagedPeer, b.traffic()
		peer.Bulk = true
		b.e.SetPeer(peer)
		b.until("most has been sent", func() bool { return b.traffic() > synced+0.7 })
		b.r.get(func() { b.r.gone, b.r.keepsMemory = true, true })
		b.r.cut()
		b.untilMode("solo")
		b.dirty(testPages / 10)
		block := make([]byte, checkpoint.PageSize)
		_, _ = b.noise.Read(block)
		for range 4*b.e.cfg.WriteBytes/len(block) + 1 {
			b.m.writeDisk(0, 0, block)
		}
		before := b.traffic()
		b.r.get(func() { b.r.gone = false })
		b.untilMode("protected")
		b.r.get(func() {
			if b.r.fills != 2 {
				t.Errorf("%d syncs", b.r.fills)
			}
		})
		if sent := b.traffic() - before; sent > 0.6 {
			t.Errorf("%.1f times the memory was sent after the cut", sent)
		}
	})
}

func TestMemoryCopyTakesTurnsAndForecastsItsEnd(t *testing.T) {
	whileCopying(t, 20, func(t *testing.T, b *stagedBench) {
		peer := stagedPeer
		peer.Wait = true
		b.e.SetPeer(peer)
		b.until("it waits", func() bool { s := b.status().Sync; return s != nil && s.Waiting })
		before := b.traffic()
		if time.Sleep(10 * time.Second); before < 0.3 || b.traffic() > before+0.01 {
			t.Errorf("%.2f of the memory was sent before it had to wait, and %.2f until later", before, b.traffic())
		}
		b.e.SetPeer(stagedPeer)
		time.Sleep(8 * time.Second)
		reported, start := *b.status().Sync, time.Now()
		b.untilMode("protected")
		if took := int64(time.Since(start).Seconds()); reported.Stage != ipc.StageMemory || max(took-reported.SecondsLeft, reported.SecondsLeft-took) > 3 {
			t.Errorf("it took %d s after %+v", took, reported)
		}
	})
}

// The link suddenly becomes so slow that an epoch takes several times Config.AckTimeout.
func TestSlowLinkKeepsTheReplica(t *testing.T) {
	whileCopying(t, 10000, func(t *testing.T, b *stagedBench) {
		b.untilMode("protected")
		term := b.status().Term
		b.rate.Store(10)
		b.dirty(150)
		if time.Sleep(20 * time.Second); b.status().Term != term {
			t.Errorf("the replica was dropped: %s", b.status().Detail)
		}
	})
}

// hugeMachine has written 1 GiB.
type hugeMachine struct{ *fakeMachine }

func (hugeMachine) DirtyCount() (int, error) { return 1 << 30 / checkpoint.PageSize, nil }

func TestStreamDoesNotResumeWithAHugeEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		defer b.close()
		b.e.cfg.Machine = hugeMachine{b.m}
		b.begin()
		b.e.SetPeer(stagedPeer)
		if b.untilMode("protected"); !b.e.peer.tooDirtyToResume() {
			t.Error("a stream would resume while output waits")
		}
		term := b.status().Term
		b.r.cut()
		b.until("protected again", func() bool { s := b.status(); return s.Term > term && s.Mode == "protected" })
		if b.r.fills != 1 {
			t.Errorf("%d syncs", b.r.fills)
		}
	})
}

func (b *stagedBench) throttled() bool {
	s := b.status().Sync
	return s != nil && s.ThrottlePercent > 0
}

// outrun has the guest write at four times the link's speed until a condition holds.
func (b *stagedBench) outrun(t *testing.T, until func() bool) {
	t.Helper()
	for start := time.Now(); !until(); time.Sleep(time.Second / time.Duration(b.rate.Load())) {
		if b.dirty(4); time.Since(start) > time.Minute {
			t.Fatalf("after a minute: %s", b.status().Mode)
		}
	}
}

func TestThrottleEndsWithTheLoad(t *testing.T) {
	whileCopying(t, 40, func(t *testing.T, b *stagedBench) {
		b.outrun(t, b.throttled)
		if time.Sleep(9 * time.Second); b.throttled() || b.status().Sync == nil {
			t.Fatalf("the guest is idle: %+v", b.status().Sync)
		}
		if b.outrun(t, b.throttled); b.status().Sync.Round != 2 {
			t.Errorf("the guest is busy again: %+v", b.status().Sync)
		}
	})
}

func TestThrottledCopyDoesNotCostTheMirror(t *testing.T) {
	whileCopying(t, 250, func(t *testing.T, b *stagedBench) {
		b.h.commit(raftstate.Command{Kind: raftstate.SetSlow, Guest: "g", ID: "slow", Term: b.h.now().Term, DropReplicaMS: 1000})
		b.outrun(t, b.throttled)
		b.outrun(t, func() bool { return !b.throttled() })
		time.Sleep(time.Second)
		if s := b.status(); s.Mode != ipc.ModeMirrored || s.Fact(ipc.FactFallback) == nil {
			t.Errorf("%s: %s", s.Mode, s.Detail)
		}
		time.Sleep(minLagBackoff)
	})
}

func TestBusyGuestShowsProgress(t *testing.T) {
	whileCopying(t, 100, func(t *testing.T, b *stagedBench) {
		b.outrun(t, b.throttled)
		if s := b.status(); 3*s.SyncDone < s.SyncTotal {
			t.Errorf("%d of %d bytes after the first round", s.SyncDone, s.SyncTotal)
		}
	})
}

func TestAbandonedRestartRestoresProtection(t *testing.T) {
	whileCopying(t, 10000, func(t *testing.T, b *stagedBench) {
		b.untilMode("protected")
		b.e.PrepareRestart(time.Hour)
		b.untilMode(ipc.ModeMirrored)
		time.Sleep(mirrorLease)
		b.untilMode("protected")
		if s := b.status(); s.Fact(ipc.FactRestart) == nil {
			t.Error("the next daemon would leave the guest off")
		}
	})
}

func TestForecastIgnoresSkippedRanges(t *testing.T) {
	var samples []progressSample
	for i, left := range []uint64{1 << 40, 1030, 1020, 1010, 1000} {
		samples = append(samples, progressSample{at: time.Duration(i) * time.Second, left: left})
	}
	if got := secondsLeft(samples); got != 100 {
		t.Errorf("%d s, want 100", got)
	}
}
