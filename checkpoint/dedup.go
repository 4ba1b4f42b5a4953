package checkpoint

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/xxh3"
)

// Disk writes are deduplicated against pages that the replica already holds, so that the data is not sent twice. Most
// of a guest's disk writes come from its page cache, where the data arrived in this epoch or a few seconds before the
// guest kernel's writeback.

// crcBucket holds slots whose CRCs had the same low bits when they were added. An entry whose CRC has since changed
// counts as free. A page is not indexed if its bucket is full.
type crcBucket [8]int32

// reindex updates byCRC. This is deferred until a disk write needs it, because most pages change many times before
// then.
func (c *pageCache) reindex() {
	if c.byCRC == nil {
		c.byCRC = make([]crcBucket, 1<<bits.Len(uint(c.limit/2)))
	}
	mask := uint32(len(c.byCRC) - 1)
	for _, slot := range c.unindexed {
		e := &c.entries[slot]
		e.unindexed = false
		bucket := &c.byCRC[e.crc&mask]
		for i := range bucket {
			if other := bucket[i] - 1; other < 0 || other == slot || (c.entries[other].crc^e.crc)&mask != 0 {
				bucket[i] = slot + 1
				break
			}
		}
	}
	c.unindexed = c.unindexed[:0]
}

// finder looks up pages by content. Several finders may read one cache concurrently.
type finder struct {
	*pageCache
	expected int32 // the slot to try first, since large writes come from consecutive pages; 0 if none
}

// find returns the index of a cached page with this content, or notCached if there is none.
func (f *finder) find(content []byte) uint32 {
	if slot := f.expected; slot > 0 && f.holds(slot, content) {
		return f.entries[slot].owner
	}
	f.expected = 0
	crc := pageCRC((*pageBytes)(content))
	for _, slot := range &f.byCRC[crc&uint32(len(f.byCRC)-1)] {
		if slot == 0 {
			break
		}
		if e := f.entries[slot-1]; e.crc == crc && f.holds(slot-1, content) {
			return e.owner
		}
	}
	return notCached
}

func (f *finder) holds(slot int32, content []byte) bool {
	next := (slot + 1) % int32(len(f.entries))
	if prefetch(f.page(next)); f.entries[slot].owner == noPage || !bytes.Equal(f.page(slot)[:], content) {
		return false
	}
	f.expected = next
	return true
}

// writtenPage is a page of a disk write, with the index of a guest page on the replica that has the same content.
type writtenPage struct {
	content *pageBytes
	index   uint32
	sum     uint64
}

// findWritten splits each write whose length is a multiple of PageSize into pages, looks them up in the cache and appends
// them to pages.
func (c *pageCache) findWritten(pages []writtenPage, writes []DiskWrite, threads int) []writtenPage {
	for i := range writes {
		for data := writes[i].Data; len(data) > 0 && len(data)%PageSize == 0; data = data[PageSize:] {
			pages = append(pages, writtenPage{content: (*pageBytes)(data)})
		}
	}
	if len(pages) == 0 {
		return pages
	}
	c.reindex()
	inParallel(pages, min(threads, len(pages)/smallBatchPages), func(share []writtenPage) {
		f := finder{pageCache: c}
		for i := range share {
			prefetch(share[min(i+1, len(share)-1)].content)
			p := &share[i]
			if p.index = f.find(p.content[:]); p.index != notCached {
				p.sum = xxh3.Hash(p.content[:])
			}
		}
	})
	return pages
}

// appendWritten appends pages in the writePages encoding.
func appendWritten(b []byte, pages []writtenPage) []byte {
	for _, p := range pages {
		if b = binary.LittleEndian.AppendUint32(b, p.index); p.index == notCached {
			b = append(b, p.content[:]...)
		} else {
			b = binary.LittleEndian.AppendUint64(b, p.sum)
		}
	}
	return b
}
