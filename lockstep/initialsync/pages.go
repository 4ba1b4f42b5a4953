package initialsync

import (
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/bulkcopy"
	"github.com/pollux-ha/pollux/internal/memfault"
)

const (
	chunkPages   = 32 // copied at once; a capture in between invalidates the copies
	batches      = 3  // one being filled, one being sent, one to spare
	zerosPerPage = 16 // zero pages that an epoch may hold for each non-zero one
	// watchAhead is how many pages are logged ahead of the copy. Some of them are written meanwhile, and sent twice.
	watchAhead = 4096
)

// UnreadablePage is a page of guest memory that the hardware can't read.
type UnreadablePage struct{ Page int }

func (e *UnreadablePage) Error() string {
	return fmt.Sprintf("page %d of guest memory can't be read", e.Page)
}

// batchFull reports whether the next epoch has no space for more pages. Zero pages count little, because they take
// hardly any space: a large guest that uses little of its memory would otherwise pause every few MiB. The caller holds
// f.mu.
func (f *Sync) batchFull() bool {
	return len(f.copied.slab) >= f.batch*checkpoint.PageSize || len(f.copied.List) >= zerosPerPage*f.batch
}

func (f *Sync) batchReady() bool {
	return f.batchFull() || len(f.copied.List) > 0 && (f.pages.left == 0 || f.pages.next(f.cursor) < 0)
}

// BatchReady reports whether Take would return pages, and no more will be added to them.
func (f *Sync) BatchReady() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.batchReady()
}

// SetBatch sets the number of pages per epoch, up to Config.Pages.
func (f *Sync) SetBatch(pages int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if pages = min(pages, f.cfg.Pages); pages > f.batch {
		f.Notify()
	}
	f.batch = pages
}

// PagesLeft returns the number of pages that no epoch has taken yet.
func (f *Sync) PagesLeft() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pages.left + len(f.copied.List)
}

// Recopy queues pages that the caller has taken from the dirty log. No earlier pages may be left.
func (f *Sync) Recopy(pages []uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pages.words == nil {
		f.pages.words = make([]uint64, (f.ram.Pages()+63)/64)
	}
	for _, p := range pages {
		f.pages.add(int(p))
	}
	f.cursor = int(pages[0])
	f.Notify()
}

// watch starts dirty logging for the pages that are copied next.
func (f *Sync) watch() error {
	f.mu.Lock()
	next := f.pages.next(f.cursor)
	due := next >= f.watched && !f.batchFull()
	f.mu.Unlock()
	if !due {
		return nil
	}
	upTo := min(next+watchAhead, f.ram.Pages())
	if err := f.cfg.Machine.Watch(upTo); err != nil {
		return fmt.Errorf("record written pages: %w", err)
	}
	f.watched = upTo
	return nil
}

// zeroPage stands for every page of zeros.
var zeroPage = make([]byte, checkpoint.PageSize)

// copyPages copies a few of the remaining watched pages. It returns false if the batch is full or nothing is left.
func (f *Sync) copyPages() (did bool, err error) {
	var buf [chunkPages]int
	pages, slab, captures := f.nextPages(buf[:0])
	if len(pages) == 0 {
		return false, nil
	}
	// The guest may have written to a hole that was found before its page was watched, so check again.
	f.hole, f.used = pageRun{}, pageRun{}
	var copies [chunkPages]checkpoint.Page
	fault := memfault.Catch(func() {
		for i, page := range pages {
			data := f.content(page)
			if data != nil {
				at := len(slab)
				slab = slab[:at+len(data)]
				bulkcopy.Page(slab[at:], data)
				data = slab[at:len(slab):len(slab)]
			}
			copies[i] = background(page, data)
		}
	})
	if fault != memfault.None {
		return false, &UnreadablePage{fault.Offset(f.ram.Bytes()) / checkpoint.PageSize}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.captures != captures {
		return true, nil // that capture may have newer content of some of these pages; the others are copied again
	}
	for _, c := range copies[:len(pages)] {
		f.pages.remove(int(c.Index))
	}
	f.cursor = pages[len(pages)-1] + 1
	f.copied.List, f.copied.slab = append(f.copied.List, copies[:len(pages)]...), slab
	return true, nil
}

// nextPages appends the pages to copy next, and returns the slab for their content. The copies are valid only until the
// number of captures changes.
func (f *Sync) nextPages(pages []int) (_ []int, slab []byte, captures uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pages.left == 0 || f.batchFull() {
		return nil, nil, 0
	}
	if f.copied.slab == nil {
		switch n := len(f.spare); {
		case n > 0:
			f.copied = Batch{f.spare[n-1].List[:0], f.spare[n-1].slab[:0]}
			f.spare = f.spare[:n-1]
		case f.allocated < batches:
			f.allocated++
			f.mu.Unlock() // the guest's disk writes need the lock, and clearing megabytes takes milliseconds
			slab = make([]byte, 0, f.cfg.Pages*checkpoint.PageSize)
			f.mu.Lock()
			f.copied.slab = slab
		default:
			return nil, nil, 0
		}
	}
	page := f.pages.next(f.cursor)
	if page < 0 && len(f.copied.List) == 0 {
		// A failed capture has requeued pages before the cursor. They start a new list, because a list must ascend.
		page = f.pages.next(0)
	}
	limit := min(chunkPages, f.batch-len(f.copied.slab)/checkpoint.PageSize)
	for ; page >= 0 && page < f.watched && len(pages) < limit; page = f.pages.next(page + 1) {
		pages = append(pages, page)
	}
	return pages, f.copied.slab, f.captures
}

func isZero(p []byte) bool {
	return string(p) == string(zeroPage) // compiles to a comparison without copies
}

// Memory that the guest does not use is not read. It is a hole in the RAM file, which stands for zero pages and which a
// read would populate. Some holes were never touched. Others are pages that the guest has reported as free, a few
// seconds after their last use (virtio.Balloon).

// pageRun is pages [from, to).
type pageRun struct{ from, to int }

// content returns a page's data, or nil if it is all zeros.
func (f *Sync) content(page int) []byte {
	if page >= f.hole.from && page < f.hole.to {
		return nil
	}
	if page >= f.used.from && page < f.used.to {
		return nonZero(f.ram.Page(page))
	}
	start, end, err := f.ram.Populated(page, chunkPages)
	if err != nil || start < page {
		start, end = page, page+1 // read the page to find out
	}
	f.hole, f.used = pageRun{page, start}, pageRun{start, end}
	if page < start {
		return nil
	}
	return nonZero(f.ram.Page(page))
}

func nonZero(p []byte) []byte {
	if isZero(p) {
		return nil
	}
	return p
}

// background returns the entry for a copied page. nil content means zeros.
func background(page int, content []byte) checkpoint.Page {
	if content == nil {
		content = zeroPage
	}
	return checkpoint.Page{Index: uint32(page), Data: content}
}
