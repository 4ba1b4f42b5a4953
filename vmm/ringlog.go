package vmm

import (
	"errors"
	"math/bits"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// ringLog is a guestLog based on KVM's dirty rings. Each vCPU has one, which lists the watched pages that it has
// written. The cost is proportional to the pages written, not to the size of memory.
type ringLog struct {
	d     *dirtyLog
	vm    ringVM
	unmap func(page, pages int) error // memory.RAM.Unmap
	rings []dirtyRing
	slots []memorySlot

	logged        []bool // slots with logging enabled; guarded by dirtyLog.watchMu
	pendingResets int    // released pages that KVM does not yet watch again
	released      []int  // those pages, and the rest of the same batch
	hotSet        hotPages
	cooled        int             // calls of unmap in the last pause
	unwatched     *memory.PageSet // hot pages and others that may be unwatched; no ring reports them
}

// ringVM is the part of kvm.VM that ringLog uses.
type ringVM interface {
	slotMapper
	ResetDirtyRings() (int, error)
}

// dirtyRing is a kvm.DirtyRing.
type dirtyRing interface {
	Collect(fn func(slot uint32, page uint64))
	Release(keep func(slot uint32, page uint64) bool) int
}

func newRingLog(d *dirtyLog, vm ringVM, unmap func(page, pages int) error, slots []memorySlot, rings []dirtyRing) *ringLog {
	l := &ringLog{d: d, vm: vm, unmap: unmap, rings: rings, slots: slots, logged: make([]bool, len(slots)), unwatched: memory.NewPageSet(d.ram.Pages())}
	l.hotSet.init(l.unwatched.Words(), true)
	if d.ram.MayBeHuge() {
		l.hotSet.maxPages = 0 // unmapping one page would unmap 511 others
	}
	return l
}

func (l *ringLog) hot() *hotPages { return &l.hotSet }

func (l *ringLog) begin(from initialState) error {
	l.hotSet.forget()
	l.unwatched.Clear(0, l.unwatched.Words())
	if from == noneWatched {
		return nil
	}
	if err := l.watch(0, l.d.guest.Words()); err != nil {
		return err
	}
	if from == allWritten {
		for i, pages := 0, l.d.ram.Pages(); i < l.d.guest.Words(); i++ {
			l.d.guest.Add(i, ^uint64(0)>>max(0, (i+1)*64-pages))
		}
	}
	return nil
}

func (l *ringLog) end() error {
	for i, s := range l.slots {
		if l.logged[i] {
			if err := setSlot(l.vm, l.d.ram, i, s, false); err != nil {
				return err
			}
			l.logged[i] = false
		}
	}
	l.d.Lock()
	defer l.d.Unlock()
	return l.restart()
}

func (l *ringLog) restart() error {
	l.hotSet.forget() // the next capture of a formerly hot page cools it
	l.collect()
	return l.release(nil)
}

// watch only has to enable logging for the slots: KVM then watches all their pages.
func (l *ringLog) watch(from, to int) error {
	for i, s := range l.slots {
		first, last := s.words()
		if l.logged[i] || last <= from || first >= to {
			continue
		}
		if err := setSlot(l.vm, l.d.ram, i, s, true); err != nil {
			return err
		}
		l.logged[i] = true
	}
	return nil
}

// page returns the page index for a ring entry.
func (l *ringLog) page(slot uint32, page uint64) int { return l.slots[slot].first + int(page) }

// collect adds new ring entries to dirtyLog.guest. These pages are not watched until release.
func (l *ringLog) collect() {
	for _, r := range l.rings {
		r.Collect(func(slot uint32, page uint64) {
			p := l.page(slot, page)
			l.d.guest.Add(p/64, 1<<(p%64))
		})
	}
}

// resetTries bounds the attempts at KVM_RESET_DIRTY_RINGS, which can be interrupted before it makes progress.
const resetTries = 1000

var errRing = errors.New("KVM does not watch pages again that were written")

// release makes KVM watch the collected pages again, except for those in keep.
func (l *ringLog) release(keep *memory.PageSet) error {
	if l.pendingResets == 0 {
		l.released = l.released[:0]
	}
	for _, r := range l.rings {
		l.pendingResets += r.Release(func(slot uint32, page uint64) bool {
			p := l.page(slot, page)
			if keep != nil && keep.Has(p) {
				return true
			}
			l.released = append(l.released, p)
			return false
		})
	}
	for tries := 0; l.pendingResets > 0; {
		n, err := l.vm.ResetDirtyRings()
		if err != nil {
			return err
		}
		if tries++; n == 0 && tries > resetTries {
			return errRing
		}
		if l.pendingResets -= n; l.pendingResets > 0 {
			// KVM was interrupted and may have skipped any of them. They count as dirty until the next capture cools
			// them.
			for _, p := range l.released {
				l.unwatched.Add(p/64, 1<<(p%64))
			}
		}
	}
	return nil
}

func (l *ringLog) harvest(words int) error {
	l.collect()
	for i := l.unwatched.Next(0); i < words; i = l.unwatched.Next(i + 1) {
		l.d.guest.Add(i, l.unwatched.Word(i))
	}
	return nil
}

// maxCoolsPerPause bounds the unmap calls in one pause. Each takes a few microseconds, as does the page's next access.
const maxCoolsPerPause = 32

// rearm makes KVM watch the pages that the guest has written again, except for hot pages.
func (l *ringLog) rearm(found []dirtyWord, waits bool) error {
	l.hotSet.next()
	l.cooled = 0
	for _, w := range found {
		if w.guest == 0 {
			continue
		}
		watch := l.hotSet.watch(w.word, w.guest, w.zero)
		if !waits || l.cooled < maxCoolsPerPause { // the others stay hot until their turn
			if err := l.cool(w.word, l.unwatched.Word(w.word)&watch); err != nil {
				return err
			}
		}
		l.unwatched.Add(w.word, w.guest&^watch)
	}
	return l.release(l.unwatched)
}

// cool makes KVM watch hot pages of a word again. They are in no ring, so they are unmapped instead, and KVM logs the
// guest's next access. That one time, even a read marks the page dirty.
func (l *ringLog) cool(word int, pages uint64) error {
	for left := pages; left != 0; l.cooled++ {
		first := bits.TrailingZeros64(left)
		n := bits.TrailingZeros64(^(left >> first))
		if err := l.unmap(word*64+first, n); err != nil {
			return err
		}
		left &^= (1<<n - 1) << first
	}
	l.hotSet.clearHistory(word, pages)
	l.unwatched.Remove(word, pages)
	return nil
}

func (l *ringLog) markClean(int, int) error {
	l.collect()
	return l.release(nil)
}

func (l *ringLog) peek(_, to int) (*memory.PageSet, error) {
	l.d.Lock()
	defer l.d.Unlock()
	return l.d.guest, l.harvest(to)
}

// drainRings empties the rings, for a vCPU that can't continue because its ring is full. Other vCPUs may be running.
func (l *ringLog) drainRings() error {
	l.d.Lock()
	defer l.d.Unlock()
	return l.markClean(0, 0)
}
