package repair

import (
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	// Window is how many pages the memory scrub sums up at a time. It takes some tens of microseconds.
	Window = 32
	// tries is how often a window is tried between captures that come too fast for it.
	tries = 8
)

// MemoryScrub compares this host's memory with the replica's at a low rate, so that a bit that has turned over on either side is found before somebody
// needs it.
//
// Pages are summed up between two captures, while the guest runs. The later capture says which of them the guest has written meanwhile; all others are,
// in the epoch that it makes, what they were when they were summed up. Their sums follow that epoch on the stream, and the replica compares its own pages
// as of that very epoch.
type MemoryScrub struct {
	RAM *memory.RAM
	// Unreadable is called with a page that can't be read.
	Unreadable func(page int, err error)

	page, tried int
}

// Next sums up the next pages for the epoch that is running.
func (m *MemoryScrub) Next() *checkpoint.PageSums {
	sums := &checkpoint.PageSums{}
	for p := m.page; p < min(m.page+Window, m.RAM.Pages()); p++ {
		if sum, ok := m.sum(p); ok {
			sums.Pages, sums.Sums = append(sums.Pages, uint32(p)), append(sums.Sums, sum)
		}
	}
	return sums
}

// Done says whether the sums from Next could be used. If not, the same pages come again, some times.
func (m *MemoryScrub) Done(used bool) {
	if m.tried++; !used && m.tried < tries {
		return
	}
	m.tried = 0
	if m.page += Window; m.page >= m.RAM.Pages() {
		m.page = 0
	}
}

// sum sums a page up. It does not fill a hole in the RAM file.
func (m *MemoryScrub) sum(page int) (sum uint64, ok bool) {
	if start, _, err := m.RAM.Populated(page, 1); err == nil && start > page {
		return checkpoint.ZeroPageSum, true
	}
	var content [checkpoint.PageSize]byte
	if err := m.RAM.Try(page, content[:]); err != nil {
		m.Unreadable(page, err)
		return 0, false
	}
	return checkpoint.PageSum(content[:]), true
}

// Unwritten returns the sums that hold for an epoch in which pages were written, in ascending order: those of all others. It returns nil if there
// are none. Pages that are the same again count as written, too: they may have been something else when they were summed up.
func Unwritten(all *checkpoint.PageSums, written, discarded []uint32) *checkpoint.PageSums {
	m := &checkpoint.PageSums{Epoch: all.Epoch}
	for i, p := range all.Pages {
		if !Brings(written, discarded, p) {
			m.Pages, m.Sums = append(m.Pages, p), append(m.Sums, all.Sums[i])
		}
	}
	if len(m.Pages) == 0 {
		return nil
	}
	return m
}

// Brings reports whether a page is among those that an epoch brings.
func Brings(written, discarded []uint32, page uint32) bool {
	_, w := slices.BinarySearch(written, page)
	_, d := slices.BinarySearch(discarded, page)
	return w || d
}
