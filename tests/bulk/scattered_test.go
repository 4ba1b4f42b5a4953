package bulk

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/diskio"
)

// BenchmarkScatteredFailover measures a failover right after 8,000 random writes of 8 KiB. Run it with -benchtime 1x.
func BenchmarkScatteredFailover(b *testing.B) {
	for _, size := range []int64{GiB, 1024 * GiB} {
		b.Run(fmt.Sprint(size/GiB, "GiB"), func(b *testing.B) {
			const writes = 8000
			p := newPair(b, options{ram: 64 * MiB, disk: size})
			g, random := newGuest(p.a.m), rand.New(rand.NewPCG(1, 2))
			p.protect()
			p.awaitBase()
			began := time.Now()
			for i := range uint64(writes) {
				g.step(func() bool { return g.requests < 32 }, func() {
					g.fill(i*8*KiB, 8*KiB)
					g.submit(diskio.Write, i*8*KiB, random.Int64N(size/(8*KiB))*8*KiB, 8*KiB)
				})
			}
			p.reply()
			b.ReportMetric(writes/time.Since(began).Seconds(), "writes/s")
			began = time.Now()
			p.a.roles.Engine().Disconnect()
			p.await("the failover", p.b.m.started.Load)
			b.ReportMetric(float64(time.Since(began).Milliseconds()), "ms/failover")
			p.verify()
		})
	}
}

// The first write's fsync of the change record covers those that are queued behind it.
func TestQueuedWritesShareAnFsync(t *testing.T) {
	const queued = 32
	p := newPair(t, options{ram: MiB, disk: 1024 * GiB})
	p.protect()
	p.awaitBase()
	m := p.a.m
	m.do(func() {
		for i := range int64(queued) {
			r := m.disk.Request()
			r.Write((i+1)*GiB, 8*KiB)
			m.disk.Submit(r) // without Wake
		}
	})
	must(p.a.store.Disks()[0].WriteAt(make([]byte, 512), 0))
	if n := p.a.store.Record().Count(); n != queued+1 {
		t.Errorf("%d regions are recorded, want %d", n, queued+1)
	}
}
