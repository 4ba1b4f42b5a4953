package simkvm

import (
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/memfault"
)

// Layout of struct kvm_run, and its exit reasons.
const (
	sharedSize    = 2 * pageSize
	immediateExit = 1 << 8 // in the first word
	reasonOffset  = 8
	exitOffset    = 32

	exitIO          = 2
	exitMMIO        = 6
	exitMemoryFault = 39
)

const (
	// batch is how many instructions run between two checks for interrupts and other threads.
	batch = 1000
	// kickSignal wakes a halted vCPU. The VMM blocks it on vCPU threads, and sends it after it sets immediate_exit.
	kickSignal = unix.SIGUSR2
)

// deviceRead is the panic that aborts an instruction until the VMM has supplied the value.
type deviceRead struct{}

// run implements KVM_RUN. The caller holds the VM's lock.
func (c *vcpu) run() (err error) {
	fault := memfault.Catch(func() { err = c.execute() })
	if fault == memfault.None {
		return err
	}
	addr, ok := c.vm.guestAddress(uintptr(fault)) // SIGBUS on a poisoned page
	if !ok {
		panic(fmt.Sprintf("memory error at %#x, outside of the guest's RAM", uintptr(fault)))
	}
	le.PutUint64(c.exit(exitMemoryFault)[8:], addr&^(pageSize-1))
	return unix.EHWPOISON
}

// execute runs instructions until the next exit.
func (c *vcpu) execute() (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil, deviceRead:
		default:
			panic(p)
		}
	}()
	if c.exited = false; c.reading {
		err = c.cpu.Run(1)
	}
	for err == nil && !c.exited {
		if atomic.LoadUint32((*uint32)(unsafe.Pointer(&c.shared[0])))&immediateExit != 0 {
			return unix.EINTR
		}
		if vector, ok := c.apic.pending(now()); ok && c.cpu.Interruptible() {
			c.cpu.Interrupt(vector)
			c.apic.acknowledge(vector)
		}
		if c.cpu.Halted {
			c.sleep()
			continue
		}
		err = c.cpu.Run(batch)
		c.vm.mu.Unlock()
		c.vm.lock()
	}
	if err != nil {
		return fmt.Errorf("the simulated KVM runs only the ledger guest: %w at %#x", err, c.cpu.RIP)
	}
	return nil
}

// exit ends KVM_RUN after the current instruction, and returns the union for the details.
func (c *vcpu) exit(reason uint32) []byte {
	c.exited, c.cpu.Stop = true, true
	le.PutUint32(c.shared[reasonOffset:], reason)
	return c.shared[exitOffset:]
}

// sleep waits for a kick, an interrupt or the timer. It may return early.
func (c *vcpu) sleep() {
	var timeout *unix.Timespec
	if c.apic.deadline != 0 {
		timeout = new(unix.NsecToTimespec(max(0, int64(c.apic.deadline-now()))))
	}
	c.sleeper = unix.Gettid()
	c.vm.mu.Unlock()
	signals := uint64(1) << (kickSignal - 1)
	_, _, _ = unix.Syscall6(unix.SYS_RT_SIGTIMEDWAIT, uintptr(unsafe.Pointer(&signals)), 0, uintptr(unsafe.Pointer(timeout)), 8, 0, 0)
	c.vm.lock()
	c.sleeper = 0
}

func (c *vcpu) interrupt(vector uint8) {
	c.apic.request(vector)
	if c.sleeper != 0 {
		_ = unix.Tgkill(os.Getpid(), c.sleeper, kickSignal) // the thread exists: it needs the lock to leave sleep
		c.sleeper = 0
	}
}
