package checkpoint

import (
	"encoding/binary"
	"slices"
)

const (
	// patchHeader precedes each patch on the wire: the page index u32, and the CRC-32C u32 of the page before the patch.
	patchHeader   = 8
	maxPatchEntry = patchHeader + maxPatchBytes
)

// Patches holds the changes to cached pages since the previous epoch. They are computed during the pause, directly from
// guest memory, and remain valid on a resumed stream. Patches implements vmm.Differ.
type Patches struct {
	cache      *pageCache
	generation uint64 // of the cache that they were applied to
	chunks     []patchChunk
}

// patchChunk is the result of one call of Diff.
type patchChunk struct {
	pages     []uint32 // ascending
	entries   []byte
	unindexed []int32 // for pageCache.unindexed
}

// Prepare readies p for the next epoch. All earlier epochs must have been encoded, and the Encoder must stay idle until
// p is complete.
func (e *Encoder) Prepare(p *Patches) {
	p.cache, p.generation, p.chunks = e.cache, e.cache.generation, p.chunks[:0]
}

// Abandon must be called if the patches will not be sent. The cache is then ahead of the replica, so it is emptied.
func (p *Patches) Abandon() { p.cache.clear() }

// Begin sets the number of chunks.
func (p *Patches) Begin(chunks int) { p.chunks = slices.Grow(p.chunks[:0], chunks)[:chunks] }

// Diff computes the patches for up to 64 pages of ram. It returns a bitmap of the pages that must be copied instead.
// Calls for different chunks may run concurrently.
func (p *Patches) Diff(chunk int, ram []byte, pages []uint32) (copies uint64) {
	cache, c := p.cache, p.chunks[chunk]
	c.pages, c.entries, c.unindexed = c.pages[:0], c.entries[:0], c.unindexed[:0]
	c.entries = slices.Grow(c.entries, maxPatchEntry)
	out := (*[maxPatchEntry]byte)(c.entries[:maxPatchEntry])
	for i, index := range pages {
		slot := cache.slot(index)
		if slot < 0 {
			copies |= 1 << i
			continue
		}
		cached := &cache.entries[slot]
		cached.used = true
		base, page := cached.crc, (*pageBytes)(ram[int(index)*PageSize:])
		if looksRewritten(cache.page(slot), page) {
			copies |= 1 << i
			continue
		}
		switch n := makePatch((*[maxPatchBytes]byte)(out[patchHeader:]), cache.page(slot), page, &cached.crc); n {
		case 0:
		case rewritten:
			copies |= 1 << i
		default:
			binary.LittleEndian.PutUint64(out[:], uint64(index)|uint64(base)<<32)
			end := len(c.entries) + patchHeader + n
			c.pages, c.entries = append(c.pages, index), slices.Grow(c.entries[:end], maxPatchEntry)
			out = (*[maxPatchEntry]byte)(c.entries[end : end+maxPatchEntry])
			if !cached.unindexed {
				cached.unindexed, c.unindexed = true, append(c.unindexed, slot)
			}
		}
	}
	p.chunks[chunk] = c
	return copies
}

// Changed returns the number of pages with a patch. p may be nil.
func (p *Patches) Changed() (pages int) {
	for i := 0; p != nil && i < len(p.chunks); i++ {
		pages += len(p.chunks[i].pages)
	}
	return pages
}

// Bytes returns the wire size of the patches before compression. p may be nil.
func (p *Patches) Bytes() (n int) {
	for i := 0; p != nil && i < len(p.chunks); i++ {
		n += len(p.chunks[i].entries)
	}
	return n
}

// Has reports whether a page has a patch. p may be nil.
func (p *Patches) Has(page uint32) bool {
	return p != nil && slices.ContainsFunc(p.chunks, func(c patchChunk) bool { return slices.Contains(c.pages, page) })
}

// patches sends the section of patches.
func (e *Encoder) patches(w *Writer, p *Patches, st *Stats) error {
	if p.Changed() == 0 {
		return nil
	}
	e.body = e.body[:0]
	n := 0
	for _, c := range p.chunks {
		if p.generation == e.cache.generation {
			e.cache.unindexed = append(e.cache.unindexed, c.unindexed...)
		} else { // computed for an earlier stream, so the current cache does not reflect them
			for _, page := range c.pages {
				e.cache.drop(page)
			}
		}
		if n+len(c.pages) > batchPages {
			if err := e.batch(w, sectionPatches, n); err != nil {
				return err
			}
			n = 0
		}
		e.body, n = append(e.body, c.entries...), n+len(c.pages)
		st.Delta += len(c.pages)
	}
	return e.batch(w, sectionPatches, n)
}
