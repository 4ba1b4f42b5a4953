package kvm

import (
	"encoding/binary"
	"sync/atomic"
	"unsafe"
)

func runOf(mem []byte) *run { return (*run)(unsafe.Pointer(unsafe.SliceData(mem))) }

// Run enters the guest and returns at the next exit to user space (api.rst, 4.10). EINTR means a signal or
// SetImmediateExit. EAGAIN means that the vCPU has received its SIPI and should be run again. Run is an ordinary
// blocking system call, so Go's scheduler can hand its P to other goroutines. The thread must not block SIGBUS;
// BusError returns any memory error that it hit.
func (c *VCPU) Run() error { return c.enter() }

// BusError returns the memory error that the last Run hit, if any. It may be in guest memory or elsewhere in this
// process.
func (c *VCPU) BusError() (BusError, bool) { return c.bus.take() }

// SetImmediateExit makes Run return EINTR at once, after it has completed the access of the last
// exit (api.rst, struct kvm_run, immediate_exit). Any thread may call it.
func (c *VCPU) SetImmediateExit(on bool) {
	var f uint32
	if on {
		f = immediateExit
	}
	atomic.StoreUint32(&c.run.flags, f)
}

// SyncRegs makes every Run copy the registers to kvm_run (CapSyncRegs).
func (c *VCPU) SyncRegs() { c.run.validRegs = syncAll }

// Synced returns the registers as of the last Run.
func (c *VCPU) Synced() (*Regs, *Sregs, *Events) { return &c.run.regs, &c.run.sregs, &c.run.events }

// Exit returns the exit reason of a Run that returned no error.
func (c *VCPU) Exit() ExitReason { return c.run.exitReason }

// IO returns the access of an ExitIO.
func (c *VCPU) IO() IO {
	e := &c.run.exit
	size, count := int(e[1]), int(binary.NativeEndian.Uint32(e[4:]))
	off := binary.NativeEndian.Uint64(e[8:])
	return IO{
		Port: binary.NativeEndian.Uint16(e[2:]), Size: size, Write: e[0] == 1,
		Data: c.mem[off : off+uint64(size*count)],
	}
}

// MMIO returns the access of an ExitMMIO.
func (c *VCPU) MMIO() MMIO {
	e := &c.run.exit
	return MMIO{
		Addr: binary.NativeEndian.Uint64(e[0:]), Write: e[20] != 0,
		Data: e[8 : 8+min(binary.NativeEndian.Uint32(e[16:]), 8)],
	}
}

// Detail returns the first words of the exit data: the hardware's reason for ExitFailEntry, the sub-error for
// ExitInternalError, the type for ExitSystemEvent, and flags, address and size for ExitMemoryFault.
func (c *VCPU) Detail() (w [3]uint64) {
	for i := range w {
		w[i] = binary.NativeEndian.Uint64(c.run.exit[8*i:])
	}
	return w
}

type signalMask struct {
	len uint32
	set [8]byte
}

// SetSignalMask sets the signals that are blocked during Run (api.rst, 4.21).
func (c *VCPU) SetSignalMask(set uint64) error {
	m := signalMask{len: 8}
	binary.NativeEndian.PutUint64(m.set[:], set)
	return get(c, "SET_SIGNAL_MASK", ioSetSignalMask, &m)
}
