package bulk

import (
	"crypto/rand"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/socket"
)

const (
	payload = 2 * GiB
	gib     = float64(payload) / GiB
)

// BenchmarkCost measures the data path on an unlimited link. Run it with -benchtime 1x.
func BenchmarkCost(b *testing.B) {
	costs := map[string]cost{}
	run := func(name string, load func(*testing.B) cost) {
		b.Run(name, func(b *testing.B) { costs[name] = load(b) })
	}
	var before cost
	b.Run("plain", func(b *testing.B) { before = plain(b) })
	for _, c := range []struct {
		name string
		mode raftstate.OutputMode
		load load
	}{{"write", "", writing}, {"ingest", "", ingesting}, {"serve", "", serving}, {"mirror", raftstate.Mirror, ingesting}} {
		run(c.name, func(b *testing.B) cost {
			p := newPair(b, options{ram: buffers + pageCache, disk: diskBytes, mode: c.mode})
			g := newGuest(p.a.m)
			p.protect()
			p.awaitBase()
			g.run(p, writing, pageCache) // touches the memory and the disks of both copies
			g.run(p, c.load, pageCache)  // and the buffers
			measured := measure(b, p.wire, func() { g.run(p, c.load, payload) })
			p.verify()
			return measured
		})
	}
	run("memory-sync", func(b *testing.B) cost {
		p := newPair(b, options{ram: payload, disk: MiB})
		for g, at := newGuest(p.a.m), uint64(0); at < payload; at += MiB {
			g.fill(at, MiB)
		}
		measured := measure(b, p.wire, p.protect)
		p.settle()
		p.verify()
		return measured
	})
	run("qemu-multifd", multifd)
	run("disk-sync", func(b *testing.B) cost {
		p := newPair(b, options{ram: 32 * MiB, disk: payload})
		for g, at := newGuest(p.a.m), int64(0); at < payload; at += MiB {
			must(p.a.store.Disks()[0].WriteAt(g.data(MiB), at))
		}
		must(0, p.a.store.Disks()[0].Sync())
		measured := measure(b, p.wire, func() { p.protect(); p.settle() })
		p.verify()
		return measured
	})
	b.Run("plain-again", func(b *testing.B) {
		best := plain(b)
		if before.total > 0 && before.ceiling() > best.ceiling() {
			best = before
		}
		for _, name := range slices.Sorted(maps.Keys(costs)) {
			b.Logf("%s / the faster plain run: ceiling %.2f, CPU %.2f", name, costs[name].ceiling()/best.ceiling(), costs[name].total/best.total)
		}
	})
}

// plain sends memory through one TLS connection into a file, with an fsync for each 8 MiB. It is measured warm.
func plain(b *testing.B) cost {
	f, from, done := must(os.Create(filepath.Join(b.TempDir(), "disk"))), make([]byte, diskBytes), make(chan bool)
	defer f.Close()
	rand.Read(from)
	w := newWire(b, func(c net.Conn) {
		defer c.Close()
		for buf, at := make([]byte, MiB), int64(0); plainReceive(c, buf) == nil; at += MiB {
			plainStore(f, buf, at%diskBytes)
		}
		done <- true
	})
	plainSend(w, from, diskBytes, done)
	return measure(b, w, func() { plainSend(w, from, payload, done) })
}

func plainSend(w *wire, from []byte, bytes int, done <-chan bool) {
	c := must(w.dial())
	for at := 0; at < bytes; at += MiB {
		must(socket.WriteBatched(c, from[at%len(from):][:MiB]))
	}
	c.Close()
	<-done
}

func plainReceive(c net.Conn, buf []byte) error { _, err := io.ReadFull(c, buf); return err }

func plainStore(f *os.File, buf []byte, at int64) {
	if must(f.WriteAt(buf, at)); at%(8*MiB) == 0 {
		must(0, f.Sync())
	}
}
