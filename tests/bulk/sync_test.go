package bulk

import (
	"flag"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/memory"
)

var (
	ramMiB  = flag.Int64("bulk.ram", 256, "memory in use, in MiB")
	linkMiB = flag.Int64("bulk.link", 32, "speed of the link, in MiB/s")
)

const maxEpoch = 128 * MiB

// newServer starts a guest that uses all its memory, with 1 TiB of sparse disk.
func newServer(t testing.TB, mode raftstate.OutputMode) (*pair, *guest) {
	p := newPair(t, options{ram: *ramMiB * MiB, disk: 1024 * GiB, link: *linkMiB * MiB, mode: mode})
	g := newGuest(p.a.m)
	for at := int64(0); at < p.ram; at += MiB {
		g.fill(uint64(at), MiB)
	}
	return p, g
}

// repeat calls fn once a millisecond until stop is called.
func repeat(t testing.TB, fn func()) (stop func()) {
	var wg sync.WaitGroup
	var over atomic.Bool
	wg.Go(func() {
		for ; !over.Load(); time.Sleep(time.Millisecond) {
			fn()
		}
	})
	stop = func() { over.Store(true); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// rewrite has the guest write all its memory over and over, at so many bytes for each second in which its vCPUs run.
func (g *guest) rewrite(t testing.TB, rate int64) (stop func()) {
	const piece = 64 * KiB
	var at uint64
	var clock time.Duration
	return repeat(t, func() {
		g.do(func() {
			if g.staying {
				return
			}
			now := g.ran + time.Since(g.resumed)
			for clock = max(clock, now-50*time.Millisecond); clock < now; clock += piece * time.Second / time.Duration(rate) {
				g.fill(at%g.ram.Size(), piece)
				at += piece
			}
		})
	})
}

// checkBounds returns a function that checks the largest epoch, and the heap of both sides against what placement reserves on one host.
func checkBounds(t *testing.T, p *pair) func() {
	runtime.GC()
	runtime.GC() // empties the pools of earlier tests
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	var peak int64
	stop := repeat(t, func() { metrics.Read(heap); peak = max(peak, int64(heap[0].Value.Uint64())) })
	return func() {
		stop()
		a, _ := p.a.roles.Applied()
		reserved, limit := placement.ProcessBytes+ipc.SizesFor(&a.Spec, 0).ExtraBytes(), int64(maxEpoch)
		if p.link > 0 {
			limit = min(limit, p.link)
		}
		var largest int64
		p.a.m.do(func() { largest = int64(p.a.m.largest) * memory.PageSize })
		t.Logf("largest epoch %d MiB of %d; heap of both sides %d MiB, reserved on each %d", largest/MiB, limit/MiB, peak/MiB, reserved/MiB)
		if largest > limit || peak > reserved {
			t.Error("a bound is exceeded")
		}
	}
}

// The guest dirties its memory twice as fast as the link carries it, and goes on doing so when it is protected.
func TestBusyGuestBecomesProtected(t *testing.T) {
	p, g := newServer(t, "")
	check, stop, start := checkBounds(t, p), g.rewrite(t, 2*p.link), time.Now()
	p.connect()
	var mirroredAt int64
	throttle := 0
	p.await("protection", func() bool {
		if s := p.status(); s.Mode == ipc.ModeMirrored && s.Sync != nil {
			if throttle = max(throttle, s.Sync.ThrottlePercent); mirroredAt == 0 {
				mirroredAt = p.wire.bytes.Load()
			}
		}
		return p.protected() || p.wire.bytes.Load() > 5*p.ram
	})
	sent := p.wire.bytes.Load()
	t.Logf("mirrored after %d KiB; protected after %.2f times the memory and %v; throttled by up to %d %%", mirroredAt/KiB, float64(sent)/float64(p.ram), time.Since(start), throttle)
	if sent > 5*p.ram || mirroredAt == 0 || mirroredAt > p.ram/2 || throttle == 0 {
		t.Fatal("want mirrored first, a reported throttle, and protection within 5 times the memory")
	}
	p.await("further epochs", func() bool { return p.wire.bytes.Load() > sent+p.ram/4+4*p.link })
	stop()
	p.settle()
	check()
	p.verify()
}

// A protected guest fills 1 GiB as fast as it can, as a database does that warms its cache.
func TestBurstIsBounded(t *testing.T) {
	for name, zeros := range map[string]bool{"data": false, "zeros": true} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, options{ram: GiB, disk: MiB})
			g := newGuest(p.a.m)
			if clear(g.ram.Bytes()); zeros { // a real guest takes its page faults on many CPUs
				clear(g.noise)
			}
			p.protect()
			check := checkBounds(t, p)
			for at := uint64(0); at < GiB; at += MiB {
				g.step(nil, func() { g.fill(at, MiB); g.transmit(g.frame[:64], 0) })
			}
			p.settle()
			check()
			p.verify()
		})
	}
}

// The guest writes to its disk as fast as it can while that is copied.
func TestDiskCopyGetsItsShare(t *testing.T) {
	p := newPair(t, options{ram: buffers + pageCache, disk: 1024 * GiB, link: *linkMiB * MiB})
	g := newGuest(p.a.m)
	for at := int64(0); at < diskBytes; at += MiB {
		must(p.a.store.Disks()[0].WriteAt(g.data(MiB), diskBytes+at))
	}
	p.connect()
	p.await("the copy", func() bool { return g.copied.Load() > 0 })
	for ; g.copied.Load() < diskBytes && g.mib*MiB < diskBytes; g.mib++ {
		g.dirty()
		g.write()
	}
	share := float64(g.copied.Load()) / float64(g.copied.Load()+g.mib*MiB)
	if t.Logf("the copy has %.2f of the stream", share); share < 1.0/3 || share > 2.0/3 {
		t.Error("want at least a third for the copy, and for the guest")
	}
}

// One client asks without a break, and the guest dirties memory at a tenth of the link's speed.
func BenchmarkRepliesDuringMemoryCopy(b *testing.B) {
	p, g := newServer(b, raftstate.Mirror)
	p.protect()
	g.rewrite(b, p.link/10)
	rate := func(goesOn func(time.Duration) bool) float64 {
		n, start := 0, time.Now()
		for ; goesOn(time.Since(start)); n++ {
			p.reply()
		}
		return float64(n) / time.Since(start).Seconds()
	}
	mirrored := rate(func(d time.Duration) bool { return d < 5*time.Second })
	p.a.roles.Engine().RequestMemory(time.Hour)
	start := time.Now()
	copying := rate(func(time.Duration) bool { a, _ := p.a.roles.Applied(); return a.Mirrored })
	b.ReportMetric(mirrored, "mirrored-replies/s")
	b.ReportMetric(copying/mirrored, "copying/mirrored")
	b.ReportMetric(time.Since(start).Seconds(), "copy-s")
}
