package kvm

import (
	"fmt"

	"golang.org/x/sys/unix"
)

const (
	memLogDirtyPages = 1 // KVM_MEM_LOG_DIRTY_PAGES
	memReadOnly      = 2 // KVM_MEM_READONLY
)

type userspaceMemoryRegion struct {
	slot, flags         uint32
	gpa, size, userAddr uint64
}

// SetMemory maps mem into the guest at gpa or, if the slot already exists, changes its dirty logging (api.rst, 4.35).
// mem must stay mapped until the VM is closed.
func (v *VM) SetMemory(slot uint32, gpa uint64, mem []byte, logDirty bool) error {
	r := userspaceMemoryRegion{slot: slot, gpa: gpa, size: uint64(len(mem)), userAddr: addressOf(mem)}
	if logDirty {
		r.flags = memLogDirtyPages
	}
	if _, err := ioctlPtr(v.fd, ioSetUserMemoryRegion, &r); err != nil {
		return fmt.Errorf("KVM_SET_USER_MEMORY_REGION slot %d, %d bytes at %#x, dirty logging %t: %w", slot, len(mem), gpa, logDirty, err)
	}
	return nil
}

// SetReadOnlyMemory maps mem into the guest at gpa, read-only. Guest writes cause MMIO exits (api.rst, 4.35;
// KVM_CAP_READONLY_MEM). mem must stay mapped until the VM is closed.
func (v *VM) SetReadOnlyMemory(slot uint32, gpa uint64, mem []byte) error {
	if v.Extension(CapReadOnlyMem) == 0 {
		return fmt.Errorf("this host's KVM has no read-only memory (KVM_CAP_READONLY_MEM), which firmware needs: it is in every kernel since Linux 3.7")
	}
	r := userspaceMemoryRegion{slot: slot, flags: memReadOnly, gpa: gpa, size: uint64(len(mem)), userAddr: addressOf(mem)}
	if _, err := ioctlPtr(v.fd, ioSetUserMemoryRegion, &r); err != nil {
		return fmt.Errorf("KVM_SET_USER_MEMORY_REGION slot %d, %d read-only bytes at %#x: %w", slot, len(mem), gpa, err)
	}
	return nil
}

// ZapMappings makes KVM free all its page tables for the guest, which may keep running and faults its pages in again.
// KVM does this when any slot is deleted (api.rst, KVM_X86_QUIRK_SLOT_ZAP_ALL), so ZapMappings briefly maps page. slot
// and gpa must be unused.
func (v *VM) ZapMappings(slot uint32, gpa uint64, page []byte) error {
	if err := v.SetReadOnlyMemory(slot, gpa, page); err != nil {
		return err
	}
	return v.SetMemory(slot, gpa, nil, false)
}

// InitialLog is the content of a slot's dirty log when logging is enabled.
type InitialLog uint64

const (
	// AllWritten has no up-front cost: KVM write-protects a page when it is cleared from the log.
	AllWritten = InitialLog(DirtyLogManual | DirtyLogInitiallySet)
	// NoneWritten write-protects all pages at once, which is slow if many are mapped.
	NoneWritten = InitialLog(DirtyLogManual)
)

// SetInitialLog sets the initial content of dirty logs that are enabled from now on. It must be called before the first
// one is (api.rst, 7.18 and 4.120). Switching back to AllWritten does not affect logs that are already enabled.
func (v *VM) SetInitialLog(first InitialLog) error {
	if err := v.EnableCap(CapManualDirtyLog, uint64(first)); err != nil {
		return fmt.Errorf("set up dirty page tracking: %w", err)
	}
	return nil
}

type dirtyLog struct {
	slot, _ uint32
	bitmap  uint64
}

type clearDirtyLog struct {
	slot, pages uint32
	first       uint64
	bitmap      uint64
}

type preFault struct {
	gpa, size, flags uint64
	_                [5]uint64
}

// PreFault makes KVM map guest memory as if the vCPU had read it (api.rst, 4.143; CapPreFault). The vCPU does not run.
// It fails with EHWPOISON at a damaged page.
func (c *VCPU) PreFault(gpa, size uint64) error {
	for p := (&preFault{gpa: gpa, size: size}); p.size > 0; {
		errno := c.preFaultOnce(p)
		if _, damaged := c.bus.take(); damaged {
			errno = unix.EHWPOISON
		}
		if errno != 0 && errno != unix.EINTR {
			return fmt.Errorf("KVM_PRE_FAULT_MEMORY, %d bytes at %#x: %w", p.size, p.gpa, errno)
		}
	}
	return nil
}
