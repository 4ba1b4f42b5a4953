package kvm

import (
	"errors"
	"fmt"
	"math/bits"
	"runtime"

	"golang.org/x/sys/unix"
)

// dirtyRingOffset is the mmap offset of the dirty ring in a vCPU's file (KVM_DIRTY_LOG_PAGE_OFFSET).
const dirtyRingOffset = 64 * 4096

// ErrNoDirtyRing means that this host's KVM supports only dirty bitmaps.
var ErrNoDirtyRing = errors.New("this host's KVM has no dirty ring (KVM_CAP_DIRTY_LOG_RING)")

// UseDirtyRings makes each vCPU log its dirty pages in a ring. DirtyLog and ClearDirtyLog fail from then on (api.rst,
// 8.29). Call it before creating vCPUs. entries is rounded to a size that KVM accepts.
func (v *VM) UseDirtyRings(entries int) error {
	limit := v.Extension(CapDirtyRing)
	if limit == 0 {
		return ErrNoDirtyRing
	}
	size := min(1<<bits.Len(uint(entries*dirtyGFNSize-1)), limit)
	if err := v.EnableCap(CapDirtyRing, uint64(size)); err != nil {
		return fmt.Errorf("dirty rings of %d bytes: %w", size, err)
	}
	v.ringBytes = size
	return nil
}

// allSignals is a mask for ResetDirtyRings.
var allSignals = func() (s unix.Sigset_t) {
	for i := range s.Val {
		s.Val[i] = ^uint64(0)
	}
	return s
}()

// ResetDirtyRings write-protects the pages released by DirtyRing.Release, and returns the number of entries processed.
//
// If that is fewer than were released, the call was interrupted, and even some of the processed pages may not be
// write-protected: in Linux 7.2, unlike 6.12, kvm_dirty_ring_reset returns without protecting its current batch. Any
// signal causes this, and Go's scheduler sends many, so signals are blocked during the call.
func (v *VM) ResetDirtyRings() (n int, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before unix.Sigset_t
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &allSignals, &before); err != nil {
		return 0, fmt.Errorf("block signals: %w", err)
	}
	n, err = ioctl(v.fd, ioResetDirtyRings, 0)
	if e := unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil); e != nil && err == nil {
		err = fmt.Errorf("let signals come again: %w", e)
	}
	if err != nil {
		return 0, fmt.Errorf("KVM_RESET_DIRTY_RINGS: %w", err)
	}
	return n, nil
}

// DirtyRing lists the pages that a vCPU has written since KVM last write-protected them.
type DirtyRing struct {
	mem     []byte
	entries []dirtyGFN
	// Free-running indexes: entries before next are released, and those before seen are collected.
	next, seen int
}

// dirtyGFN is struct kvm_dirty_gfn.
type dirtyGFN struct {
	flags, slot uint32
	offset      uint64 // page offset within the slot
}

const (
	dirtyGFNSize = 16
	gfnDirty     = 1 << 0 // KVM_DIRTY_GFN_F_DIRTY
	gfnHarvested = 1 << 1 // KVM_DIRTY_GFN_F_RESET
)

// NoSlot is a memory slot that does not exist.
const NoSlot = 1<<32 - 1

// MaxRingEntries is the size of the largest ring (KVM_DIRTY_RING_MAX_ENTRIES).
const MaxRingEntries = 1 << 16

// DirtyRing returns the vCPU's ring, or nil without VM.UseDirtyRings.
func (c *VCPU) DirtyRing() *DirtyRing { return c.ring }

func mapDirtyRing(fd, size int) (*DirtyRing, error) {
	mem, err := unix.Mmap(fd, dirtyRingOffset, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return &DirtyRing{mem: mem, entries: dirtyEntries(mem)}, nil
}
