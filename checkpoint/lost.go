package checkpoint

import (
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/internal/memfault"
)

// MarkLost marks a page of the image as lost, because it is unreadable or has the wrong content. Deltas against it are
// skipped until an epoch delivers the full page, which the caller must request with PagesLost.
func (r *Reader) MarkLost(page uint32) {
	if r.lost == nil {
		r.lost = make(map[uint32]bool)
	}
	r.lost[page] = true
	delete(r.recovered, page)
}

// Lost returns the lost pages of the image in ascending order: those passed to MarkLost and not received since, and
// those that the Reader itself could not read.
func (r *Reader) Lost() []uint32 {
	if len(r.lost) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(r.lost))
}

// replacer is an image that can replace a damaged page with a fresh one.
type replacer interface {
	Replace(index int, data []byte) error
}

// ReadPage copies a page of an image. It returns false if the page is damaged.
func ReadPage(into []byte, image Base, index uint32) bool {
	page := image.Page(int(index))
	return !memfault.Catch(func() { copy(into, page) }).In(page)
}
