package vmm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// fakeLog is KVM's record of written pages, as virt/kvm/kvm_main.c, virt/kvm/dirty_ring.c and arch/x86/kvm/mmu have it: the first
// write to a page after it was protected leaves a trace, in a bitmap or in the list of the vCPU that wrote. Writes to a page that is
// not protected leave none.
type fakeLog struct {
	t     testing.TB
	rng   *rand.Rand
	ram   *memory.RAM
	slots []memorySlot
	first kvm.InitialLog
	on    []bool
	// Words of pages, in memory.RAM's numbering.
	written, guarded []uint64

	rings    []*fakeRing // nil: bitmaps
	capacity int         // entries of each
	full     func()      // a vCPU can't go on as its list is full

	longest     int    // pages that one call was asked to clear
	unmapped    int    // calls of unmap
	restless    bool   // ResetDirtyRings is interrupted now and then
	interrupted int    // so often
	midway      func() // called while a call has pages protected: the guest may run, all other calls wait (kvm->slots_lock)
	after       func() // called once such a call is over
	fail        error  // of the next call that has pages protected
}

// fakeRing is a vCPU's list. Of its entries the first were released, and the next collected.
type fakeRing struct {
	entries             []int
	released, collected int
}

func newFakeLog(t testing.TB, ram *memory.RAM, slots []memorySlot, rings int) *fakeLog {
	words := memory.NewPageSet(ram.Pages()).Words()
	f := &fakeLog{
		t: t, rng: rand.New(rand.NewPCG(1, 2)), ram: ram, slots: slots, first: kvm.AllWritten, on: make([]bool, len(slots)),
		written: make([]uint64, words), guarded: make([]uint64, words), capacity: 50,
	}
	for range rings {
		f.rings = append(f.rings, &fakeRing{})
	}
	return f
}

func (f *fakeLog) SetInitialLog(first kvm.InitialLog) error { f.first = first; return nil }

func (f *fakeLog) SetMemory(slot uint32, gpa uint64, mem []byte, on bool) error {
	s := f.slots[slot]
	if gpa != s.gpa || len(mem) != s.pages*memory.PageSize {
		return fmt.Errorf("slot %d: %d bytes at %#x: %w", slot, len(mem), gpa, unix.EINVAL)
	}
	if f.on[slot] == on {
		return nil
	}
	f.on[slot] = on
	written, guarded := uint64(0), ^uint64(0)
	if f.rings == nil && f.first == kvm.AllWritten {
		written, guarded = guarded, written
	}
	from, to := s.words()
	if f.midway != nil {
		f.midway()
	}
	for i := from; i < to; i++ {
		f.written[i], f.guarded[i] = written, guarded
	}
	if tail := s.pages % 64; tail != 0 {
		f.written[to-1] &= 1<<tail - 1
	}
	return nil
}

func (f *fakeLog) DirtyLog(slot uint32, bitmap []uint64) error {
	from, to := f.slots[slot].words()
	if !f.on[slot] || f.rings != nil || len(bitmap) != to-from {
		return fmt.Errorf("slot %d: read %d words: %w", slot, len(bitmap), unix.ENOENT)
	}
	copy(bitmap, f.written[from:to])
	return nil
}

func (f *fakeLog) failed() error {
	err := f.fail
	f.fail = nil
	return err
}

func (f *fakeLog) ClearDirtyLog(slot uint32, first uint64, pages uint32, bitmap []uint64) error {
	all := uint64(f.slots[slot].pages)
	if !f.on[slot] || f.rings != nil || first%64 != 0 || first+uint64(pages) > all || pages%64 != 0 && first+uint64(pages) != all {
		return fmt.Errorf("slot %d: clear %d pages from %d: %w", slot, pages, first, unix.EINVAL)
	}
	if err := f.failed(); err != nil {
		return err
	}
	f.longest = max(f.longest, int(pages))
	from, _ := f.slots[slot].words()
	from += int(first / 64)
	gone := make([]uint64, (pages+63)/64)
	for i := range gone {
		gone[i] = f.written[from+i] & bitmap[i]
		f.written[from+i] &^= gone[i]
		if i == len(gone)/2 && f.midway != nil {
			f.midway()
		}
	}
	// CPUs may keep writing until their TLBs have been flushed, which is the last thing that the call does.
	for i, g := range gone {
		f.guarded[from+i] |= g
	}
	if f.after != nil {
		f.after()
	}
	return nil
}

func (r *fakeRing) Collect(fn func(slot uint32, page uint64)) {
	for ; r.collected < len(r.entries); r.collected++ {
		e := r.entries[r.collected]
		fn(uint32(e>>32), uint64(uint32(e)))
	}
}

func (r *fakeRing) Held() int { return r.collected - r.released }

func (r *fakeRing) Release(slot uint32, page uint64) {
	r.entries[r.released] = int(slot)<<32 | int(page) // negative for kvm.NoSlot
	r.released++
}

// ResetDirtyRings can be interrupted, as on Linux 7.2: then it has taken entries off whose pages it does not protect.
func (f *fakeLog) ResetDirtyRings() (n int, err error) {
	if f.rings == nil {
		return 0, unix.EINVAL
	}
	if err := f.failed(); err != nil {
		return 0, err
	}
	for _, r := range f.rings {
		var together []int // pages near each other are protected at once
		protect := func() {
			for _, page := range together {
				f.guarded[page/64] |= 1 << (page % 64)
			}
			together = together[:0]
		}
		for r.released > 0 {
			if f.restless && f.rng.IntN(200) == 0 {
				f.interrupted++
				return n, nil
			}
			e := r.entries[0]
			r.entries, r.released, r.collected = r.entries[1:], r.released-1, r.collected-1
			n++
			if e < 0 {
				protect()
				continue
			}
			page := f.slots[e>>32].first + int(uint32(e))
			if len(together) > 0 && (page < together[0] || page-together[0] > 63) {
				protect()
			}
			together = append(together, page)
		}
		protect()
	}
	return n, nil
}

// unmap mimics memory.RAM.Unmap: KVM is notified, and an unmapped page is as good as a protected one.
func (f *fakeLog) unmap(page, pages int) error {
	f.unmapped++
	for p := page; p < page+pages; p++ {
		f.guarded[p/64] |= 1 << (p % 64)
	}
	return f.ram.Unmap(page, pages)
}

// write is the guest's write to a page, or KVM's own, as to the guest's clock: such a one leaves a trace each time
// (mark_page_dirty_in_slot).
func (f *fakeLog) write(page int, own bool) {
	for i, s := range f.slots {
		bit := uint64(1) << (page % 64)
		if page < s.first || page >= s.first+s.pages || !f.on[i] || f.guarded[page/64]&bit == 0 && !own {
			continue
		}
		if f.rings != nil {
			r := f.rings[f.rng.IntN(len(f.rings))]
			if len(r.entries) >= f.capacity {
				f.full()
				if len(r.entries) >= f.capacity {
					f.t.Fatal("the list is still full")
				}
			}
			r.entries = append(r.entries, i<<32|(page-s.first))
		} else {
			f.written[page/64] |= bit
		}
		if !own {
			f.guarded[page/64] &^= bit
		}
	}
}

// failingPart is a part of the machine whose state can't always be saved.
type failingPart struct {
	m   *Machine
	err error
}

func (*failingPart) StateID() string                   { return "failing" }
func (*failingPart) StateVersion() uint16              { return 1 }
func (*failingPart) RestoreState(uint16, []byte) error { return nil }
func (p *failingPart) SaveState(b []byte) []byte {
	p.m.saveErr, p.err = p.err, nil
	return b
}

// newLoggedMachine makes a machine that is nothing but memory and the record of what is written there: with bitmaps, or with the
// lists of so many vCPUs.
func newLoggedMachine(t testing.TB, bytes uint64, rings int) (*Machine, *fakeLog, *failingPart) {
	t.Helper()
	ram, err := memory.New(bytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ram.Close() })
	m := &Machine{ram: ram, slots: memorySlots(ram, fewSlots)}
	log := newFakeLog(t, ram, m.slots, rings)
	m.dirty.init(ram, func(d *dirtyLog) guestLog {
		if rings == 0 {
			return newBitmapLog(d, log, m.slots, defaultMaxHot)
		}
		var all []dirtyRing
		for _, r := range log.rings {
			all = append(all, r)
		}
		return newRingLog(d, log, log.unmap, m.slots, all, defaultMaxHot)
	})
	log.full = func() {
		if err := m.dirtyRingFull(); err != nil {
			t.Fatal(err)
		}
	}
	part := &failingPart{m: m}
	m.saveOrder = []platform.Stateful{part}
	return m, log, part
}

// pauseOf is a pause of a machine that has no vCPU.
func pauseOf(m *Machine) *Pause {
	p := &Pause{m: m}
	p.valid.Store(true)
	return p
}
