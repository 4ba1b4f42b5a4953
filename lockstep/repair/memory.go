package repair

import (
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	// Window is how many pages the memory scrub checksums at a time, which takes tens of microseconds.
	Window = 32
	// maxTries is how often a window is tried if captures come too fast for it.
	maxTries = 8
)

// MemoryScrub compares this host's memory with the replica's at a low rate, so that a flipped bit on either side is
// found before it is needed.
//
// Pages are checksummed between two captures, while the guest runs. The later capture shows which of them the guest has
// written meanwhile. All others have the checksummed content in that capture's epoch. Their checksums follow the epoch
// on the stream, and the replica compares its own pages as of exactly that epoch.
type MemoryScrub struct {
	RAM *memory.RAM
	// Unreadable is called with a page that can't be read.
	Unreadable func(page int, err error)

	page, tried int
}

// Next checksums the next pages for the running epoch.
func (m *MemoryScrub) Next() *checkpoint.PageSums {
	sums := &checkpoint.PageSums{}
	for p := m.page; p < min(m.page+Window, m.RAM.Pages()); p++ {
		if sum, ok := m.sum(p); ok {
			sums.Pages, sums.Sums = append(sums.Pages, uint32(p)), append(sums.Sums, sum)
		}
	}
	return sums
}

// Done records whether the checksums from Next could be used. If not, the same pages are tried again, up to maxTries
// times.
func (m *MemoryScrub) Done(used bool) {
	if m.tried++; !used && m.tried < maxTries {
		return
	}
	m.tried = 0
	if m.page += Window; m.page >= m.RAM.Pages() {
		m.page = 0
	}
}

// sum checksums a page without populating a hole in the RAM file.
func (m *MemoryScrub) sum(page int) (sum uint64, ok bool) {
	if start, _, err := m.RAM.Populated(page, 1); err == nil && start > page {
		return checkpoint.ZeroPageSum, true
	}
	var content [checkpoint.PageSize]byte
	if err := m.RAM.TryReadPage(page, content[:]); err != nil {
		m.Unreadable(page, err)
		return 0, false
	}
	return checkpoint.PageSum(content[:]), true
}

// Unwritten returns the checksums of the pages that an epoch has neither written nor discarded, or nil if there are
// none. Both lists are in ascending order. Pages that were written with their old content count as written, because
// they may have differed when they were checksummed.
func Unwritten(all *checkpoint.PageSums, written, discarded []uint32) *checkpoint.PageSums {
	m := &checkpoint.PageSums{Epoch: all.Epoch}
	for i, p := range all.Pages {
		if !InEpoch(written, discarded, p) {
			m.Pages, m.Sums = append(m.Pages, p), append(m.Sums, all.Sums[i])
		}
	}
	if len(m.Pages) == 0 {
		return nil
	}
	return m
}

// InEpoch reports whether a page is among an epoch's written or discarded pages.
func InEpoch(written, discarded []uint32, page uint32) bool {
	_, w := slices.BinarySearch(written, page)
	_, d := slices.BinarySearch(discarded, page)
	return w || d
}
