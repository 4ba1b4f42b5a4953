package checkpoint

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
)

func TestPatchImplementationsAgree(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var old pageBytes
	for round := range 4 * (PageSize/wordBytes + 1) {
		page, words := old, round/4
		for _, word := range rnd.Perm(PageSize / wordBytes)[:words] {
			page[word*wordBytes+rnd.IntN(wordBytes)] ^= 1 << rnd.IntN(8)
		}
		var fast, slow [maxPatchBytes]byte
		a, b, want := old, old, page
		crcA, crcB := pageCRC(&old), pageCRC(&old)
		n := makePatch(&fast, &a, &page, &crcA)
		if m := makePatchPortable(&slow, &b, &page, &crcB); m != n || (n == rewritten) != (words > maxPatchWords) || (n == 0) != (words == 0) {
			t.Fatalf("%d words: length %d, portable %d", words, n, m)
		}
		if n == rewritten {
			want = old
		}
		if crc := crc32.Checksum(want[:], castagnoli); a != want || b != want || crcA != crc || crcB != crc {
			t.Fatalf("%d words: wrong cache or CRC: %#x, portable %#x, want %#x", words, crcA, crcB, crc)
		}
		if n > 0 {
			if !bytes.Equal(fast[:n], slow[:n]) || patchLength(fast[:]) != n || patchLength(fast[:rnd.IntN(n)]) != 0 {
				t.Fatalf("%d words: patch %x, portable %x", words, fast[:n], slow[:n])
			}
			if applyPatch(&old, fast[:n]); old != page {
				t.Fatalf("%d words: the patch gives another page", words)
			}
		}
	}
}

// flipUnseen writes as the kernel does for a disk read, without the race detector's knowledge.
//
//go:norace
//go:noinline
func flipUnseen(b *byte) { *b ^= 1 }

func TestPatchOfAPageThatIsBeingWritten(t *testing.T) {
	var page, cached, replica pageBytes
	var out [maxPatchBytes]byte
	var done atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer done.Store(true)
	writer.Go(func() {
		for i := 0; !done.Load(); i++ {
			flipUnseen(&page[i%3*1000])
		}
	})
	crc := pageCRC(&cached)
	for range 50_000 {
		if n := makePatch(&out, &cached, &page, &crc); n > 0 {
			if patchLength(out[:n]) != n {
				t.Fatalf("malformed patch %x", out[:n])
			}
			applyPatch(&replica, out[:n])
		}
		if replica != cached || crc != pageCRC(&replica) {
			t.Fatal("patch, cache and CRC disagree")
		}
	}
}

// FuzzPatches applies whatever the decoder accepts, as if all bases matched, and compares that with the portable code.
func FuzzPatches(f *testing.F) {
	p := newPatchPair(f, 4, 4)
	p.guest[PageSize+100]++
	clear(p.guest[3*PageSize-300:][:300])
	f.Add(p.capture().Patches.chunks[0].entries, uint8(1))
	f.Fuzz(func(t *testing.T, body []byte, more uint8) {
		got, want := newImage(5), newImage(5)
		r := NewReader(nil, got[:4*PageSize], DefaultLimits())
		r.epoch = &Staged{}
		if r.patches(body, int(more)+1, false) != nil {
			return
		}
		r.finishChecks()
		for i, patch := range r.epoch.batches[0].patches {
			r.epoch.batches[0].patches[i].base = baseMatches
			applyPatchPortable((*pageBytes)(want.Page(int(patch.page))), body[patch.at:])
		}
		if r.epoch.Apply(got); !bytes.Equal(got, want) {
			t.Error("the images differ")
		}
	})
}
