package simkvm

import (
	"bytes"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/kvm/simkvm/x86"
)

const (
	run           = 0x80
	getRegs       = 0x81
	setRegs       = 0x82
	getSregs      = 0x83
	setSregs      = 0x84
	getMSRs       = 0x88
	setMSRs       = 0x89
	setSignalMask = 0x8b
	getLAPIC      = 0x8e
	setLAPIC      = 0x8f
	setCPUID2     = 0x90
	getMPState    = 0x98
	setMPState    = 0x99
	setupMCE      = 0x9c
	getEvents     = 0x9f
	getDebugRegs  = 0xa1
	getTSCKHz     = 0xa3
	getXSAVE      = 0xa4
	getXCRs       = 0xa6

	mpRunnable      = 0
	mpUninitialized = 1
	mpHalted        = 3
)

// regs is struct kvm_regs, whose general registers are in regsOrder.
type regs struct {
	general     [16]uint64
	rip, rflags uint64
}

var regsOrder = [16]int{x86.RAX, x86.RBX, x86.RCX, x86.RDX, x86.RSI, x86.RDI, x86.RSP, x86.RBP, 8, 9, 10, 11, 12, 13, 14, 15}

// msrEntry is struct kvm_msr_entry.
type msrEntry struct {
	index uint32
	value uint64
}

type vcpu struct {
	vm        *vm
	id        int
	cpu       x86.CPU
	apic      apic
	cpuid     []cpuidEntry
	msrs      map[uint32]uint64
	tscOffset uint64
	stored    map[uint8][]byte // state that has no effect, keyed by the ioctl that reads it

	shared  []byte // struct kvm_run, then a page for port data
	exited  bool   // shared describes an exit
	reading bool   // the last exit was a read, which the next entry completes
	sleeper int    // the thread that waits for an interrupt, or 0
}

func (m *vm) createVCPU() (int, error) {
	c := &vcpu{vm: m, id: len(m.vcpus), msrs: map[uint32]uint64{}, stored: map[uint8][]byte{}}
	c.cpu.Bus, c.cpu.Halted = c, c.id != 0
	fd, err := register(c)
	if err != nil {
		return 0, err
	}
	if err = unix.Ftruncate(fd, sharedSize); err == nil {
		c.shared, err = unix.Mmap(fd, 0, sharedSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		return 0, errors.Join(err, Close(fd))
	}
	m.vcpus = append(m.vcpus, c)
	return fd, nil
}

func (c *vcpu) ioctl(r request) (int, error) {
	c.vm.lock()
	defer c.vm.mu.Unlock()
	switch r.number {
	case setSignalMask, setupMCE:
	case run:
		return 0, c.run()
	case getTSCKHz:
		return 1_000_000, nil
	case setCPUID2:
		c.cpuid = slices.Clone(entries[cpuidEntry](r))
	case getRegs:
		c.getRegs(arg[regs](r))
	case setRegs:
		c.setRegs(arg[regs](r))
	case getSregs:
		*arg[x86.SystemRegisters](r) = c.cpu.System
	case setSregs:
		c.cpu.System = *arg[x86.SystemRegisters](r)
	case getMSRs, setMSRs:
		return c.accessMSRs(entries[msrEntry](r), r.number == setMSRs), nil
	case getLAPIC:
		*arg[apicPage](r) = c.apic.save(now())
	case setLAPIC:
		c.apic.restore(arg[apicPage](r), now())
	case getMPState:
		*arg[uint32](r) = c.mpState()
	case setMPState:
		c.cpu.Halted = *arg[uint32](r) != mpRunnable
	case getEvents, getDebugRegs, getXSAVE, getXCRs:
		clear(r.bytes())
		copy(r.bytes(), c.stored[r.number])
	case getEvents + 1, getDebugRegs + 1, getXSAVE + 1, getXCRs + 1: // their KVM_SET_ counterparts
		c.stored[r.number-1] = bytes.Clone(r.bytes())
	default:
		return 0, unix.EINVAL
	}
	return 0, nil
}

func (c *vcpu) getRegs(r *regs) {
	for i, number := range regsOrder {
		r.general[i] = c.cpu.R[number]
	}
	r.rip, r.rflags = c.cpu.RIP, c.cpu.Flags()
}

func (c *vcpu) setRegs(r *regs) {
	for i, number := range regsOrder {
		c.cpu.R[number] = r.general[i]
	}
	c.cpu.RIP, c.reading = r.rip, false
	c.cpu.SetFlags(r.rflags)
}

func (c *vcpu) accessMSRs(list []msrEntry, write bool) int {
	for i, e := range list {
		if write {
			c.WriteMSR(e.index, e.value)
		} else {
			list[i].value = c.ReadMSR(e.index)
		}
	}
	return len(list)
}

func (c *vcpu) mpState() uint32 {
	switch {
	case c.id != 0:
		return mpUninitialized
	case c.cpu.Halted:
		return mpHalted
	}
	return mpRunnable
}
