package vmm

import (
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// bitmapLog is a guestLog based on KVM's dirty bitmaps, which can only be read a whole slot at a time. A page is
// watched from when its bit is cleared until it is written.
type bitmapLog struct {
	d     *dirtyLog
	vm    bitmapVM
	slots []memorySlot

	log    []uint64 // as of the last harvest, one bit per page
	hotSet hotPages

	estimate []uint64 // as of the last peek
	peeked   *memory.PageSet
}

// bitmapVM is the part of kvm.VM that bitmapLog uses.
type bitmapVM interface {
	slotMapper
	SetInitialLog(kvm.InitialLog) error
	DirtyLog(slot uint32, bitmap []uint64) error
	ClearDirtyLog(slot uint32, first uint64, pages uint32, bitmap []uint64) error
}

func newBitmapLog(d *dirtyLog, vm bitmapVM, slots []memorySlot, maxHot int) *bitmapLog {
	l := &bitmapLog{d: d, vm: vm, slots: slots, peeked: memory.NewPageSet(d.ram.Pages())}
	for _, b := range []*[]uint64{&l.log, &l.estimate} {
		*b = make([]uint64, l.peeked.Words())
		for i := range *b {
			(*b)[i] = 0
		}
	}
	l.hotSet.init(l.peeked.Words(), maxHot)
	return l
}

func (l *bitmapLog) hot() *hotPages { return &l.hotSet }

func (l *bitmapLog) begin(from initialState) (err error) {
	l.hotSet.forget()
	if from == noneWritten {
		if err := l.vm.SetInitialLog(kvm.NoneWritten); err != nil {
			return err
		}
		defer func() {
			if e := l.vm.SetInitialLog(kvm.AllWritten); err == nil {
				err = e
			}
		}()
	}
	return l.switchTo(true)
}

func (l *bitmapLog) end() error { return l.switchTo(false) }

func (l *bitmapLog) switchTo(on bool) error {
	for i, s := range l.slots {
		if err := setSlot(l.vm, l.d.ram, i, s, on); err != nil {
			return err
		}
	}
	return nil
}

func (l *bitmapLog) restart() error {
	l.hotSet.forget()
	return nil // watch clears the bitmaps
}

// watchWords is the number of bitmap words cleared per ioctl. KVM can't map pages for the guest during the call, which
// takes about 50 to 250 microseconds by the kernel's figure and by our measurements.
const watchWords = 64

// allOnes is a bitmap that makes KVM clear every page in the range.
var allOnes = func() (words [watchWords]uint64) {
	for i := range words {
		words[i] = ^uint64(0)
	}
	return words
}()

func (l *bitmapLog) watch(from, to int) error {
	for n, s := range l.slots {
		first, last := s.words()
		for at := max(from, first); at < min(to, last); at += watchWords {
			if err := l.clear(n, at, min(at+watchWords, to, last), allOnes[:]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *bitmapLog) markClean(from, to int) error { return l.watch(from, to) }

// clear clears the bits set in bitmap from the words [from, to) of a slot, so that KVM watches those pages again.
func (l *bitmapLog) clear(slot, from, to int, bitmap []uint64) error {
	s := l.slots[slot]
	at := from*64 - s.first
	return l.vm.ClearDirtyLog(uint32(slot), uint64(at), uint32(min((to-from)*64, s.pages-at)), bitmap[:to-from])
}

// read fetches into bitmap KVM's log of each slot that overlaps the words [from, to), and adds those words to set.
func (l *bitmapLog) read(bitmap []uint64, from, to int, set *memory.PageSet) error {
	for n, s := range l.slots {
		first, last := s.words()
		if last <= from || first >= to {
			continue
		}
		if err := l.vm.DirtyLog(uint32(n), bitmap[first:last]); err != nil {
			return err
		}
		first = max(first, from)
		addWords(set, first, bitmap[first:min(last, to)])
	}
	return nil
}

// addWords adds words to set, starting at word index first. Nearly all are zero, so it tests eight at a time.
func addWords(set *memory.PageSet, first int, words []uint64) {
	for len(words) > 0 {
		w := words[:min(8, len(words))]
		if len(w) < 8 || w[0]|w[1]|w[2]|w[3]|w[4]|w[5]|w[6]|w[7] != 0 {
			for i, pages := range w {
				if pages != 0 {
					set.Add(first+i, pages)
				}
			}
		}
		first, words = first+len(w), words[len(w):]
	}
}

func (l *bitmapLog) harvest(words int) error { return l.read(l.log, 0, words, l.d.guest) }

func (l *bitmapLog) peek(from, to int) (*memory.PageSet, error) {
	l.peeked.Clear(0, l.peeked.Words())
	return l.peeked, l.read(l.estimate, from, to, l.peeked)
}

// clearGap is the longest run of clean words (64 pages each) that one ioctl may span. Scanning them costs KVM less than
// another ioctl.
const clearGap = 1024

// rearm makes KVM watch the pages that the guest has written again, except for hot pages.
func (l *bitmapLog) rearm(found []dirtyWord) error {
	l.hotSet.next()
	for _, w := range found {
		if w.guest != 0 {
			l.log[w.word] = l.hotSet.watch(w.word, w.guest, w.zero)
		}
	}
	slot, from, to := 0, 0, 0 // word range of the next ioctl
	flush := func() error {
		if from == to {
			return nil
		}
		return l.clear(slot, from, to, l.log[from:to])
	}
	for _, w := range found {
		if w.guest == 0 || l.log[w.word] == 0 {
			continue
		}
		_, end := l.slots[slot].words()
		if w.word < end && from < to && w.word-to < clearGap {
			to = w.word + 1
			continue
		}
		if err := flush(); err != nil {
			return err
		}
		for ; w.word >= end; _, end = l.slots[slot].words() {
			slot++
		}
		from, to = w.word, w.word+1
	}
	return flush()
}
