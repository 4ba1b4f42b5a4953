package vmm

import (
	"errors"
	"math/bits"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// ringLog is a guestLog based on KVM's dirty rings. Each vCPU has one, which lists the watched pages that it has
// written. The cost is proportional to the pages written, not to the size of memory.
//
// To watch a page again takes an entry of any ring, which is released with the page's number in it. So the rings hold
// one entry back for each hot page.
type ringLog struct {
	d     *dirtyLog
	vm    ringVM
	unmap func(page, pages int) error // memory.RAM.Unmap
	rings []dirtyRing
	slots []memorySlot

	logged        []bool // slots with logging enabled; guarded by dirtyLog.watchMu
	pendingResets int    // released entries that KVM has not processed
	released      []int  // their pages, and the rest of the same batch
	hotSet        hotPages
	unwatched     *memory.PageSet // pages that a ring has reported, and that are not released; this includes the hot pages
}

// ringVM is the part of kvm.VM that ringLog uses.
type ringVM interface {
	slotMapper
	ResetDirtyRings() (int, error)
}

// dirtyRing is a kvm.DirtyRing.
type dirtyRing interface {
	Collect(fn func(slot uint32, page uint64))
	Held() int
	Release(slot uint32, page uint64)
}

func newRingLog(d *dirtyLog, vm ringVM, unmap func(page, pages int) error, slots []memorySlot, rings []dirtyRing, maxHot int) *ringLog {
	l := &ringLog{d: d, vm: vm, unmap: unmap, rings: rings, slots: slots, logged: make([]bool, len(slots)), unwatched: memory.NewPageSet(d.ram.Pages())}
	l.hotSet.init(l.unwatched.Words(), maxHot)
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

// restart makes KVM watch all pages again, including the hot ones. The guest may be running.
func (l *ringLog) restart() error {
	l.hotSet.forget()
	l.collect()
	return l.release()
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

// collect adds the pages of new ring entries to dirtyLog.guest. They are not watched until release.
func (l *ringLog) collect() {
	for _, r := range l.rings {
		r.Collect(func(slot uint32, page uint64) {
			p := l.slots[slot].first + int(page)
			l.d.guest.Add(p/64, 1<<(p%64))
			l.unwatched.Add(p/64, 1<<(p%64))
		})
	}
}

// resetTries bounds the attempts at KVM_RESET_DIRTY_RINGS, which can be interrupted before it makes progress.
const resetTries = 1000

var errRing = errors.New("KVM does not watch pages again that were written")

// release makes KVM watch the unwatched pages that are not hot, as far as there are entries for them. They stay in
// dirtyLog.guest.
func (l *ringLog) release() error {
	if l.pendingResets == 0 {
		l.released = l.released[:0]
	}
	held, hot, ring, slot := 0, 0, 0, 0
	for _, r := range l.rings {
		held += r.Held()
	}
	spend := func(slot uint32, page uint64) {
		for l.rings[ring].Held() == 0 {
			ring++
		}
		l.rings[ring].Release(slot, page)
		held--
		l.pendingResets++
	}
	for word := l.unwatched.Next(0); word < l.unwatched.Words(); word = l.unwatched.Next(word + 1) {
		hot += bits.OnesCount64(l.hotSet.of(word))
		pages := l.unwatched.Word(word) &^ l.hotSet.of(word)
		l.d.guest.Add(word, pages)
		for ; pages != 0 && held > 0; pages &= pages - 1 {
			page := word*64 + bits.TrailingZeros64(pages)
			for page >= l.slots[slot].first+l.slots[slot].pages {
				slot++
			}
			spend(uint32(slot), uint64(page-l.slots[slot].first))
			l.unwatched.Remove(word, pages&-pages)
			l.released = append(l.released, page)
		}
	}
	for held > hot { // KVM reports some pages more than once
		spend(kvm.NoSlot, 0)
	}
	return l.reset()
}

// reset makes KVM process the released entries.
func (l *ringLog) reset() error {
	for tries := 0; l.pendingResets > 0; {
		n, err := l.vm.ResetDirtyRings()
		if err != nil {
			return err
		}
		if tries++; n == 0 && tries > resetTries {
			return errRing
		}
		if l.pendingResets -= n; l.pendingResets > 0 {
			// KVM was interrupted and may have skipped any of them. They count as dirty until the next rearm.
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

// rearm makes KVM watch the pages that the guest has written again, except for hot pages.
func (l *ringLog) rearm(found []dirtyWord) error {
	l.hotSet.next()
	for _, w := range found {
		if w.guest != 0 {
			l.hotSet.watch(w.word, w.guest, w.zero|^l.unwatched.Word(w.word))
		}
	}
	if err := l.release(); err != nil {
		return err
	}
	// Pages are left only if an interrupted reset has wasted their entries. KVM also logs the next access to a page that
	// is unmapped, even a read.
	for word := l.unwatched.Next(0); word < l.unwatched.Words(); word = l.unwatched.Next(word + 1) {
		for pages := l.unwatched.Word(word) &^ l.hotSet.of(word); pages != 0; pages &= pages - 1 {
			if err := l.unmap(word*64+bits.TrailingZeros64(pages), 1); err != nil {
				return err
			}
			l.unwatched.Remove(word, pages&-pages)
		}
	}
	return nil
}

func (l *ringLog) markClean(int, int) error { return l.restart() }

func (l *ringLog) peek(_, to int) (*memory.PageSet, error) {
	l.d.Lock()
	defer l.d.Unlock()
	return l.d.guest, l.harvest(to)
}

// drainRings empties the rings, for a vCPU that can't continue because its ring is full. Other vCPUs may be running.
func (l *ringLog) drainRings() error {
	l.d.Lock()
	defer l.d.Unlock()
	return l.restart()
}
