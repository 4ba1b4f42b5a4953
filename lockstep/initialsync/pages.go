package initialsync

import (
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/bulkcopy"
	"github.com/pollux-ha/pollux/internal/memfault"
)

const (
	chunkPages   = 32   // copied at once: a capture that comes between makes the copies useless
	batches      = 3    // one being filled, one being sent, one to spare
	zerosPerPage = 16   // pages of zeros that an epoch may bring for each one with content
	watchAhead   = 4096 // pages that the machine watches before they are copied: some are written meanwhile, and travel twice
)

// UnreadablePage is a page of guest memory that the hardware can't read.
type UnreadablePage struct{ Page int }

func (e *UnreadablePage) Error() string {
	return fmt.Sprintf("page %d of guest memory can't be read", e.Page)
}

// laden reports that the next epoch has no room for more pages. Zero pages count little, because they take hardly any room: a large guest that
// uses little of its memory would otherwise pause for every few MiB of it. f.mu is held.
func (f *Fill) laden() bool {
	return len(f.copied.slab) >= f.batch*checkpoint.PageSize || len(f.copied.List) >= zerosPerPage*f.batch
}

func (f *Fill) batchReady() bool {
	return f.laden() || len(f.copied.List) > 0 && (f.pages.left == 0 || f.pages.next(f.cursor) < 0)
}

// BatchReady reports that Take has pages, and that no more will join them.
func (f *Fill) BatchReady() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.batchReady()
}

// SetBatch sets how many pages travel in one epoch, up to Config.Pages.
func (f *Fill) SetBatch(pages int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if pages = min(pages, f.cfg.Pages); pages > f.batch {
		f.Poke()
	}
	f.batch = pages
}

// PagesLeft is the number of pages that no epoch has taken yet.
func (f *Fill) PagesLeft() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pages.left + len(f.copied.List)
}

// Again has pages copied once more, which the caller has taken from the dirty log. No pages may be left.
func (f *Fill) Again(pages []uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pages.words == nil {
		f.pages.words = make([]uint64, (f.ram.Pages()+63)/64)
	}
	for _, p := range pages {
		f.pages.add(int(p))
	}
	f.cursor = int(pages[0])
	f.Poke()
}

// watch has the machine record what is written to the pages that are copied next.
func (f *Fill) watch() error {
	f.mu.Lock()
	next := f.pages.next(f.cursor)
	due := next >= f.watched && !f.laden()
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

// copyPages copies a few of the watched pages that are left. It returns false if there is no room, or nothing is left.
func (f *Fill) copyPages() (did bool, err error) {
	var room [chunkPages]int
	pages, slab, captures := f.nextPages(room[:0])
	if len(pages) == 0 {
		return false, nil
	}
	// The guest may have written to a hole that was found earlier, before the page was watched: look again.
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
		return true, nil // that capture may bring newer content of some of these pages; the others are copied again
	}
	for _, c := range copies[:len(pages)] {
		f.pages.remove(int(c.Index))
	}
	f.cursor = pages[len(pages)-1] + 1
	f.copied.List, f.copied.slab = append(f.copied.List, copies[:len(pages)]...), slab
	return true, nil
}

// nextPages appends the pages that are copied next, and returns the slab for their content. The copies are of use only until the number of
// captures changes.
func (f *Fill) nextPages(pages []int) (_ []int, slab []byte, captures uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pages.left == 0 || f.laden() {
		return nil, nil, 0
	}
	if f.copied.slab == nil {
		switch n := len(f.spare); {
		case n > 0:
			f.copied = Batch{f.spare[n-1].List[:0], f.spare[n-1].slab[:0]}
			f.spare = f.spare[:n-1]
		case f.made < batches:
			f.made++
			f.mu.Unlock() // the guest's disk writes need it, and clearing megabytes takes milliseconds
			slab = make([]byte, 0, f.cfg.Pages*checkpoint.PageSize)
			f.mu.Lock()
			f.copied.slab = slab
		default:
			return nil, nil, 0
		}
	}
	page := f.pages.next(f.cursor)
	if page < 0 && len(f.copied.List) == 0 {
		// A capture that failed has put back pages before the cursor. They begin a new list, because a list ascends.
		page = f.pages.next(0)
	}
	most := min(chunkPages, f.batch-len(f.copied.slab)/checkpoint.PageSize)
	for ; page >= 0 && page < f.watched && len(pages) < most; page = f.pages.next(page + 1) {
		pages = append(pages, page)
	}
	return pages, f.copied.slab, f.captures
}

func isZero(p []byte) bool {
	return string(p) == string(zeroPage) // compiles to a comparison without copies
}

// Memory that the guest does not use is not read. It is a hole in the RAM file, which stands for zero pages and which a read would fill. Some
// holes were never touched; others the guest has reported as free, a few seconds after it last used them (virtio.Balloon).

// pageRun is pages [from, to).
type pageRun struct{ from, to int }

// content is what a page holds; nil: zeros.
func (f *Fill) content(page int) []byte {
	if page >= f.hole.from && page < f.hole.to {
		return nil
	}
	if page >= f.used.from && page < f.used.to {
		return nonZero(f.ram.Page(page))
	}
	start, end, err := f.ram.Populated(page, chunkPages)
	if err != nil || start < page {
		start, end = page, page+1 // look at it as it is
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

// background is the entry of a page that was copied; content nil: it is zero.
func background(page int, content []byte) checkpoint.Page {
	if content == nil {
		content = zeroPage
	}
	return checkpoint.Page{Index: uint32(page), Data: content}
}
