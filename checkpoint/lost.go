package checkpoint

import (
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/internal/memfault"
)

// Lose says that a page of the image is of no use: it can't be read, or does not hold what it should. Deltas to it are
// skipped until an epoch brings it whole. The caller asks the primary for that (PagesLost).
func (r *Reader) Lose(page uint32) {
	if r.lost == nil {
		r.lost = make(map[uint32]bool)
	}
	r.lost[page] = true
	delete(r.found, page)
}

// Lost are the pages of the image that are of no use, ascending: those that were lost and have not come since,
// and those that the Reader itself could not read.
func (r *Reader) Lost() []uint32 {
	if len(r.lost) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(r.lost))
}

// replacer is an image that can put a fresh page in the place of a damaged one.
type replacer interface {
	Replace(index int, data []byte) error
}

// ReadPage copies a page of an image. It returns false if the page is damaged.
func ReadPage(into []byte, image Base, index uint32) bool {
	page := image.Page(int(index))
	return !memfault.Catch(func() { copy(into, page) }).In(page)
}
