package kvm

import (
	"sync/atomic"
	"unsafe"
)

func dirtyEntries(mem []byte) []dirtyGFN {
	return unsafe.Slice((*dirtyGFN)(unsafe.Pointer(unsafe.SliceData(mem))), len(mem)/dirtyGFNSize)
}

// Collect calls fn for each new entry. The vCPU may be running, but pages that its CPU has logged in hardware (Intel's
// PML) appear only after it has left the guest.
func (r *DirtyRing) Collect(fn func(slot uint32, page uint64)) {
	for {
		e := &r.entries[r.seen%len(r.entries)]
		if r.seen-r.next == len(r.entries) || atomic.LoadUint32(&e.flags)&(gfnDirty|gfnHarvested) != gfnDirty {
			return
		}
		fn(e.slot, e.offset)
		r.seen++
	}
}

// Held returns the number of entries that are collected and not released. They take up space in the ring.
func (r *DirtyRing) Held() int { return r.seen - r.next }

// Release gives up the oldest held entry. The next VM.ResetDirtyRings write-protects the given page, or none for NoSlot.
// It need not be the page that the entry has reported: KVM keeps no copy, and reads slot and offset from the entry
// (kvm_dirty_ring_reset in virt/kvm/dirty_ring.c). A page that is never released stays writable, and is not reported again.
func (r *DirtyRing) Release(slot uint32, page uint64) {
	e := &r.entries[r.next%len(r.entries)]
	e.slot, e.offset = slot, page
	atomic.StoreUint32(&e.flags, gfnHarvested)
	r.next++
}
