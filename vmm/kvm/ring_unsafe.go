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

// Release removes the collected entries from the ring, and returns their number. The next VM.ResetDirtyRings
// write-protects their pages, except those for which keep returns true. These stay writable and produce no further
// entries. keep may be nil.
func (r *DirtyRing) Release(keep func(slot uint32, page uint64) bool) (n int) {
	for ; r.next < r.seen; r.next++ {
		e := &r.entries[r.next%len(r.entries)]
		if keep != nil && keep(e.slot, e.offset) {
			// KVM reads the slot from the entry (kvm_reset_dirty_gfn), and skips one that doesn't exist. If it
			// remembered the page itself, it would write-protect it, which is harmless.
			e.slot = noSlot
		}
		atomic.StoreUint32(&e.flags, gfnHarvested)
		n++
	}
	return n
}
