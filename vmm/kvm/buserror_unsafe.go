package kvm

import (
	"fmt"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A vCPU thread must be able to receive SIGBUS at any time. If the CPU hits damaged memory on behalf of the guest while
// another signal is pending, KVM_RUN returns for that signal first, and only then does the kernel force the SIGBUS on
// the thread (kill_me_maybe in arch/x86/kernel/cpu/mce/core.c, run by exit_to_user_mode_loop). A thread that blocks a
// forced signal is killed, and the process with it (force_sig_info_to_task in kernel/signal.c). So the thread leaves
// SIGBUS unblocked. But Go's handler must not get it either: inside a system call, it also ends the process.
//
// onBusError runs before Go's handler. It recognizes the system calls of guardedCall by two arguments that the kernel
// ignores and leaves in their registers, and records the error through the first of them.

// BusError is a memory error that a vCPU thread received during Run.
type BusError struct {
	Addr uint64 // virtual address in this process
	Code int32  // si_code
}

// busError is where onBusError stores an error. The assembly depends on its layout.
type busError struct {
	BusError
	reported uint32
}

// guardedMark is the fifth argument of a guarded system call.
const guardedMark = 0x706f6c6c75780a0d

// goBusHandler is the previous SIGBUS handler.
var goBusHandler uintptr

func onBusErrorPC() uintptr

// signalAction is the kernel's struct sigaction on x86-64.
type signalAction struct {
	handler  uintptr
	flags    uint64
	restorer uintptr
	mask     uint64
}

// catchBusErrors installs onBusError, and keeps the rest of Go's sigaction.
var catchBusErrors = sync.OnceValue(func() error {
	var a signalAction
	set := func(to, from *signalAction) error {
		_, _, e := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGBUS), uintptr(unsafe.Pointer(to)), uintptr(unsafe.Pointer(from)), 8, 0, 0)
		if e != 0 {
			return fmt.Errorf("handle memory errors (rt_sigaction): %w", e)
		}
		return nil
	}
	if err := set(nil, &a); err != nil {
		return err
	}
	goBusHandler, a.handler = a.handler, onBusErrorPC()
	return set(&a, nil)
})

// guardedCall makes a blocking system call with three arguments. A SIGBUS that the thread receives on its return is
// recorded in e.
//
//go:uintptrescapes
func guardedCall(e *busError, trap, a1, a2, a3 uintptr) unix.Errno {
	_, _, errno := unix.Syscall6(trap, a1, a2, a3, uintptr(unsafe.Pointer(e)), guardedMark, 0)
	return errno
}

// take returns the recorded error, if any, and clears it.
func (e *busError) take() (BusError, bool) {
	if e.reported == 0 {
		return BusError{}, false
	}
	e.reported = 0
	return e.BusError, true
}
