package bulk

import (
	"crypto/rand"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/socket"
)

const (
	payload = GiB
	gib     = float64(payload) / GiB
)

// BenchmarkCost measures the data path on an unlimited link. Run it with -benchtime 1x.
func BenchmarkCost(b *testing.B) {
	var baseline cost
	b.Run("plain", func(b *testing.B) { baseline = plain(b) })
	for _, c := range []struct {
		name string
		mode pact.OutputMode
		load load
	}{{"write", "", writing}, {"ingest", "", ingesting}, {"serve", "", serving}, {"mirror", pact.Mirror, ingesting}} {
		b.Run(c.name, func(b *testing.B) {
			p := newPair(b, options{ram: buffers + pageCache, disk: diskBytes, mode: c.mode})
			g := newGuest(p.a.m)
			p.protect()
			p.awaitBase()
			g.run(p, writing, pageCache) // touches the memory and the disks of both copies
			g.run(p, c.load, pageCache)  // and the buffers
			measure(b, p.wire, baseline, func() { g.run(p, c.load, payload) })
			p.verify()
		})
	}
	b.Run("memory-sync", func(b *testing.B) {
		p := newPair(b, options{ram: payload, disk: MiB})
		for g, at := newGuest(p.a.m), uint64(0); at < payload; at += MiB {
			g.fill(at, MiB)
		}
		measure(b, p.wire, baseline, p.protect)
		p.settle()
		p.verify()
	})
	b.Run("qemu-multifd", func(b *testing.B) { multifd(b, baseline) })
	b.Run("disk-sync", func(b *testing.B) {
		p := newPair(b, options{ram: 32 * MiB, disk: payload})
		for g, at := newGuest(p.a.m), int64(0); at < payload; at += MiB {
			must(p.a.store.Disks()[0].WriteAt(g.data(MiB), at))
		}
		must(0, p.a.store.Disks()[0].Sync())
		measure(b, p.wire, baseline, func() { p.protect(); p.settle() })
		p.verify()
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
	return measure(b, w, cost{}, func() { plainSend(w, from, payload, done) })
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
