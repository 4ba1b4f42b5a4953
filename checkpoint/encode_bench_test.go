package checkpoint

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// BenchmarkEncode sends 1,000 hot pages of which each epoch changes some bytes, and reports the bytes
// on the wire for each dirtied byte beside the time.
func BenchmarkEncode(b *testing.B) {
	for _, changed := range []int{16, 200} {
		b.Run(fmt.Sprintf("%d_bytes", changed), func(b *testing.B) {
			const pages = 1000
			rnd := rand.New(rand.NewPCG(1, 1))
			e := &Epoch{Data: make([]byte, pages*PageSize), State: make([]byte, 8192)}
			for i := range pages {
				e.Pages = append(e.Pages, uint32(i))
			}
			for i := range e.Data {
				e.Data[i] = byte(rnd.Uint32())
			}
			enc, w := NewEncoder(EncoderConfig{DefaultCachePages}), NewWriter(io.Discard)
			encode := func() Stats {
				e.Number++
				st, err := enc.Encode(w, e)
				if err != nil {
					b.Fatal(err)
				}
				return st
			}
			encode()
			b.SetBytes(pages * PageSize)
			var wire uint64
			n := raftstate.Epoch(0)
			for b.Loop() {
				b.StopTimer()
				for p := range pages {
					at := p*PageSize + rnd.IntN(PageSize-changed)
					for i := range changed {
						e.Data[at+i] = byte(rnd.Uint32())
					}
				}
				b.StartTimer()
				wire += encode().WireBytes
				n++
			}
			b.ReportMetric(float64(wire)/float64(n)/(pages*PageSize), "wire/dirty")
		})
	}
}

// BenchmarkDelta makes and applies the change of a page as a kernel or a database leaves it: counters and pointers, far from each other.
func BenchmarkDelta(b *testing.B) {
	rnd := rand.New(rand.NewPCG(1, 1))
	old, new := make([]byte, PageSize), make([]byte, PageSize)
	for range 20 {
		at := rnd.IntN(PageSize - 2*wordBytes)
		new[at], new[at+rnd.IntN(4)] = 1, 1
	}
	page, scratch := make([]byte, PageSize), make([]byte, 0, PageSize)
	for b.Loop() {
		delta, _ := appendDelta(scratch, old, new, maxPageDelta)
		if err := applyDelta(page, delta); err != nil {
			b.Fatal(err)
		}
	}
}
