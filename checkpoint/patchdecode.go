package checkpoint

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/pollux-ha/pollux/internal/memfault"
)

// patchBatch is one frame of patches on the replica.
type patchBatch struct {
	entries []byte // in buffer, or in one of Staged.buffers
	buffer  []byte
	patches []stagedPatch // ascending, at least one
	damaged []uint32      // see Staged.Damaged
}

type stagedPatch struct {
	page, baseCRC uint32
	at            uint32 // offset in entries
	base          baseState
}

// baseState is the result of checking the page that a patch applies to.
type baseState uint8

const (
	baseMatches baseState = iota
	baseLost              // already lost, or unreadable
	baseDiverged
)

// pagesPerCheck is the number of pages that justifies a goroutine.
const pagesPerCheck = 64

// patches parses a batch, and starts to check its base pages.
func (r *Reader) patches(body []byte, count int, inPlace bool) error {
	if len(r.background) > 0 {
		return fmt.Errorf("%w: an epoch has both patches and background pages", ErrCorrupt)
	}
	n := len(r.epoch.batches)
	r.epoch.batches = slices.Grow(r.epoch.batches, 1)[:n+1]
	b := &r.epoch.batches[n]
	if b.entries, b.patches = body, slices.Grow(b.patches[:0], count)[:count]; inPlace {
		r.keepBuffer()
	} else {
		b.buffer = append(b.buffer[:0], body...)
		b.entries = b.buffer
	}
	at, pages := 0, r.base.Pages()
	for i := range b.patches {
		size := patchLength(b.entries[min(at+patchHeader, len(body)):])
		if size == 0 {
			return fmt.Errorf("%w: a patch is truncated or empty", ErrCorrupt)
		}
		header := binary.LittleEndian.Uint64(body[at:])
		p := stagedPatch{page: uint32(header), baseCRC: uint32(header >> 32), at: uint32(at + patchHeader)}
		if int(p.page) >= pages || uint64(p.page) < r.next {
			return fmt.Errorf("%w: the patch for page %d of %d is out of range or order", ErrCorrupt, p.page, pages)
		}
		if len(r.lost) > 0 && r.lost[p.page] {
			p.base = baseLost
		}
		b.patches[i], r.next, at = p, uint64(p.page)+1, at+patchHeader+size
	}
	if at != len(body) {
		return fmt.Errorf("%w: a batch of patches has %d bytes too many", ErrCorrupt, len(body)-at)
	}
	if !r.parallel || count < 2*pagesPerCheck {
		checkBases(r.base, b.patches)
		return nil
	}
	for chunk := range slices.Chunk(b.patches, pagesPerCheck) {
		r.checking.Go(func() { checkBases(r.base, chunk) })
	}
	return nil
}

func checkBases(image Base, patches []stagedPatch) {
	eachBase(image, patches, func(p *stagedPatch, page *pageBytes) {
		if pageCRC(page) != p.baseCRC {
			p.base = baseDiverged
		}
	})
}

// eachBase calls use for each patch whose base matches. It marks the pages at which use hits a memory fault as lost,
// and returns them.
func eachBase(image Base, patches []stagedPatch, use func(*stagedPatch, *pageBytes)) (damaged []uint32) {
	i := 0
	fault := memfault.Catch(func() {
		for ; i < len(patches); i++ {
			if p := &patches[i]; p.base == baseMatches {
				use(p, (*pageBytes)(image.Page(int(p.page))))
			}
		}
	})
	if fault == memfault.None || !fault.In(image.Page(int(patches[i].page))) {
		return nil
	}
	patches[i].base = baseLost
	return append(eachBase(image, patches[i+1:], use), patches[i].page)
}

// finishChecks waits for the base checks. A page with the wrong base is lost until the primary sends it in full.
func (r *Reader) finishChecks() {
	r.checking.Wait()
	for _, b := range r.epoch.batches {
		for _, p := range b.patches {
			if p.base != baseMatches {
				r.MarkLost(p.page)
			}
			if p.base == baseDiverged {
				r.epoch.Diverged = append(r.epoch.Diverged, p.page)
				if r.OnDiverged != nil {
					r.OnDiverged(p.page)
				}
			}
		}
	}
}

func (s *Staged) applyPatches(image Base) {
	threads := 1
	if s.parallel {
		threads = min(ApplyThreads, len(s.batches))
	}
	inParallel(s.batches, threads, func(share []patchBatch) {
		for i := range share {
			b := &share[i]
			b.damaged = eachBase(image, b.patches, func(p *stagedPatch, page *pageBytes) { applyPatch(page, b.entries[p.at:]) })
		}
	})
	for _, b := range s.batches {
		s.Damaged = append(s.Damaged, b.damaged...)
	}
}

// patchCopy applies the epoch's patch for a page, if there is one, to a copy of that page.
func (s *Staged) patchCopy(page *pageBytes, index uint32) {
	n := sort.Search(len(s.batches), func(i int) bool { return s.batches[i].patches[0].page > index })
	if n == 0 {
		return
	}
	b := &s.batches[n-1]
	if i, found := slices.BinarySearchFunc(b.patches, index, func(p stagedPatch, index uint32) int { return cmp.Compare(p.page, index) }); found {
		applyPatch(page, b.entries[b.patches[i].at:])
	}
}
