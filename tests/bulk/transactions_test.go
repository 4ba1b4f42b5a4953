package bulk

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/diskio"
)

// A transaction costs the link about as much as one of pgbench on a stock guest: 200 kB (docs/performance.md).
const (
	patchedPages   = 640 // of its client's memory
	patchedWords   = 24  // in each
	rewrittenBytes = 32 * KiB
	logBytes       = 8 * KiB
	clientMemory   = 4 * MiB
	clients        = 4
)

// scatter changes words all over a client's memory.
func (g *guest) scatter(r *rand.Rand, base uint64) {
	for _, page := range r.Perm((clientMemory - rewrittenBytes) / checkpoint.PageSize)[:patchedPages] {
		at := base + rewrittenBytes + uint64(page*checkpoint.PageSize)
		for i, v := 0, r.Uint64(); i < patchedWords; i, v = i+1, v*6364136223846793005+1 {
			binary.LittleEndian.PutUint64(g.ram.Bytes()[at+v>>55*8:], v)
		}
		must(0, g.ram.MarkDirty(int(at/checkpoint.PageSize)))
	}
}

// transact runs n transactions. Each client waits for its reply before it sends the next request.
func (g *guest) transact(p *pair, n int) {
	r := rand.New(rand.NewPCG(uint64(g.shift), 0))
	for i := range int64(n) {
		g.step(func() bool { return i-g.released.Load() < clients && g.shallow() }, func() {
			base := uint64(i % clients * clientMemory)
			g.received(0, g.data(2*headerBytes))
			g.scatter(r, base)
			g.fill(base, rewrittenBytes)
			g.submit(diskio.Write, base, i*logBytes%diskBytes, logBytes)
			g.transmit(g.frame[:2*headerBytes], i+1)
		})
	}
	p.settle()
}

// BenchmarkTransactions derives the most transactions per second that one guest can have, however many cores its hosts
// have, with and without CPUs that the guest leaves idle. Run it with -benchtime 1x.
func BenchmarkTransactions(b *testing.B) {
	b.Run("no-spare-cpus", func(b *testing.B) { transactions(b, 16) })
	b.Run("spare-cpus", func(b *testing.B) { transactions(b, 32) })
}

func transactions(b *testing.B, hostCPUs int) {
	const n = 4000
	p := newPair(b, options{ram: 512 * MiB, disk: diskBytes, hostCPUs: hostCPUs})
	g := newGuest(p.a.m)
	p.protect()
	p.awaitBase()
	g.transact(p, n/8)
	sent := p.wire.bytes.Load()
	c, elapsed := profileStages(b, func() { g.transact(p, n) }, n/1e6)
	p.verify()
	b.Logf("microseconds per transaction of each stage: %s", c)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1e6/c.slowest(), "ceiling-transactions/s")
	b.ReportMetric(n/elapsed.Seconds(), "observed-transactions/s")
	b.ReportMetric(c.total, "cpu-us/transaction")
	b.ReportMetric(float64(p.wire.bytes.Load()-sent)/n/1000, "link-kB/transaction")
}
