package checkpoint

import (
	"fmt"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// roundBatches is the number of batches encoded in one round, while the lanes send the previous round.
	roundBatches = 16
	// batchBufferBytes is large enough for smallBatchPages pages plus one attempted delta.
	batchBufferBytes = (smallBatchPages + 2) * PageSize
)

// inParallel divides items among threads, and waits for them.
func inParallel[T any](items []T, threads int, work func(share []T)) {
	if threads <= 1 {
		work(items)
		return
	}
	var wg sync.WaitGroup
	for share := range slices.Chunk(items, max((len(items)+threads-1)/threads, 1)) {
		wg.Go(func() { work(share) })
	}
	wg.Wait()
}

// dirtyBatch is a part of the dirty section that one thread encodes.
type dirtyBatch struct {
	pages []uint32
	data  []byte
	fresh [smallBatchPages]bool // the page's cache slot still has another page's content
	stats Stats
	frame LaneFrame // has no payload if no page has changed
}

// dirtyOnLanes is the parallel version of dirty, for a large epoch whose Zero list is empty.
func (e *Encoder) dirtyOnLanes(w *Writer, ep *Epoch, st *Stats) error {
	if !slices.IsSorted(ep.Pages) {
		return fmt.Errorf("epoch %d: dirty pages are not in ascending order", ep.Number)
	}
	batches, data := make([]dirtyBatch, 0, roundBatches), ep.Data
	for round := range slices.Chunk(ep.Pages, roundBatches*smallBatchPages) {
		batches = batches[:0]
		for pages := range slices.Chunk(round, smallBatchPages) {
			batches, data = append(batches, e.prepareBatch(pages, data)), data[len(pages)*PageSize:]
		}
		heads := e.cache.heads
		e.cache.heads = nil // prepareBatch has updated it
		inParallel(batches, len(e.striping.lanes), func(share []dirtyBatch) {
			for i := range share {
				share[i].encode(e.cache, e.pages.mode)
			}
		})
		e.cache.heads = heads
		for i := range batches {
			st.addPages(&batches[i].stats)
			if f := batches[i].frame; f.payload == nil {
				platform.RecycleChunk(f.buffer)
			} else if err := e.sendOnLane(w, f); err != nil {
				return err
			}
		}
	}
	return nil
}

// prepareBatch makes all updates to the cache's shared state, so that parallel encoding touches only each page's own
// slot.
func (e *Encoder) prepareBatch(pages []uint32, data []byte) dirtyBatch {
	b, c := dirtyBatch{pages: pages, data: data}, e.cache
	for i, index := range pages {
		if c.slot(index) == evicted {
			b.stats.Missed++
		}
		if b.fresh[i] = c.get(index) == nil; !b.fresh[i] || c.claim(index) {
			c.updateIndexes(index, data[i*PageSize:])
		}
	}
	return b
}

func (b *dirtyBatch) encode(cache *pageCache, compress Compression) {
	buffer := platform.NewChunk(batchBufferBytes)
	e := Encoder{cache: cache, body: buffer[headroom:headroom]}
	for i, index := range b.pages {
		page := b.data[i*PageSize:][:PageSize]
		if i+1 < len(b.pages) {
			prefetch((*pageBytes)(b.data[(i+1)*PageSize:]))
		}
		switch slot := cache.slot(index); {
		case slot < 0: // a later page of the round has evicted it
			e.fullPage(index, page, &b.stats)
		case b.fresh[i]:
			prefetch(cache.page(slot))
			e.fullPage(index, page, &b.stats)
			copy(cache.page(slot)[:], page)
			cache.changed(index)
		default:
			e.dirtyPage(index, page, &b.stats)
		}
	}
	if b.frame.buffer = buffer; len(e.body) > 0 {
		head := blobHeader(batchHeader(buffer[:0], sectionDirty, len(b.pages)-b.stats.Unchanged), codingPlain, len(e.body))
		b.frame = newLaneFrame(kindPages, buffer, head, len(e.body), compress)
	}
}

func (st *Stats) addPages(o *Stats) {
	st.Zero, st.Unchanged, st.Delta, st.Raw, st.Missed = st.Zero+o.Zero, st.Unchanged+o.Unchanged, st.Delta+o.Delta, st.Raw+o.Raw, st.Missed+o.Missed
}
