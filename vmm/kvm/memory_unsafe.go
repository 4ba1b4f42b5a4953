package kvm

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// preFaultOnce maps as much as one ioctl does, and advances p past it. Like KVM_RUN it can end in a SIGBUS, which the
// kernel sends to the thread that makes KVM map a damaged page.
func (c *VCPU) preFaultOnce(p *preFault) unix.Errno {
	return guardedCall(c.bus, unix.SYS_IOCTL, uintptr(c.fd), ioPreFault, uintptr(unsafe.Pointer(p)))
}

// DirtyLog fills bitmap with the pages that the guest has written since they were last cleared (api.rst, 4.8). bitmap
// has one bit per page of the slot, rounded up to whole words. With CapManualDirtyLog the call clears nothing.
func (v *VM) DirtyLog(slot uint32, bitmap []uint64) error {
	l := dirtyLog{slot: slot, bitmap: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(bitmap))))}
	_, err := ioctlPtr(v.fd, ioGetDirtyLog, &l)
	runtime.KeepAlive(bitmap)
	if err != nil {
		return fmt.Errorf("KVM_GET_DIRTY_LOG slot %d: %w", slot, err)
	}
	return nil
}

// ClearDirtyLog marks the pages set in bitmap clean, and write-protects them again (api.rst, 4.120). The first bit is
// page first of the slot. first must be a multiple of 64, and so must pages unless the range reaches the end of the
// slot.
func (v *VM) ClearDirtyLog(slot uint32, first uint64, pages uint32, bitmap []uint64) error {
	l := clearDirtyLog{slot: slot, pages: pages, first: first,
		bitmap: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(bitmap))))}
	_, err := ioctlPtr(v.fd, ioClearDirtyLog, &l)
	runtime.KeepAlive(bitmap)
	if err != nil {
		return fmt.Errorf("KVM_CLEAR_DIRTY_LOG slot %d, %d pages from %d: %w", slot, pages, first, err)
	}
	return nil
}
