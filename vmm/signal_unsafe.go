package vmm

import (
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// kickSignal forces a vCPU thread out of the guest. It is blocked on those threads, so no handler ever runs for it.
const kickSignal = unix.SIGUSR2

// busAO is BUS_MCEERR_AO (include/uapi/asm-generic/siginfo.h), "action optional": the SIGBUS code for a memory error
// that has not been consumed yet.
const busAO = 5

func sigset(signals ...unix.Signal) (s unix.Sigset_t) {
	for _, n := range signals {
		s.Val[(n-1)/64] |= 1 << ((n - 1) % 64)
	}
	return s
}

var (
	kicks       = sigset(kickSignal)
	vcpuSignals = sigset(unix.SIGBUS, kickSignal)
)

// blockKicks blocks kickSignal on this thread, which must be locked to its goroutine permanently. It returns the signal
// mask for KVM_RUN: everything except vcpuSignals, which also keeps Go's preemption signal from interrupting the guest.
// SIGBUS is never blocked (see package kvm).
func blockKicks() (runMask uint64, err error) {
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &kicks, nil); err != nil {
		return 0, fmt.Errorf("block signals on a vCPU's thread: %w", err)
	}
	return ^vcpuSignals.Val[0], nil
}

// siginfo is the start of siginfo_t on x86-64.
type siginfo struct {
	signo, errno, code int32
	_                  int32
	addr               uint64
	_                  [104]byte
}

// takeSignal consumes one of this thread's pending signals in set, and reports whether there was one.
func takeSignal(set *unix.Sigset_t, info *siginfo) bool {
	return waitSignal(set, info, new(unix.Timespec))
}

// awaitSignal waits for a signal in set, which this thread must have blocked, and consumes it.
func awaitSignal(set *unix.Sigset_t, info *siginfo) bool { return waitSignal(set, info, nil) }

func waitSignal(set *unix.Sigset_t, info *siginfo, limit *unix.Timespec) bool {
	for {
		_, _, e := unix.Syscall6(unix.SYS_RT_SIGTIMEDWAIT, uintptr(unsafe.Pointer(set)),
			uintptr(unsafe.Pointer(info)), uintptr(unsafe.Pointer(limit)), 8, 0, 0)
		if e != unix.EINTR {
			return e == 0
		}
	}
}

// kickTimer is a POSIX timer that sends kickSignal to one thread.
type kickTimer int32

// sigevent is struct sigevent on x86-64, and sigevThreadID its SIGEV_THREAD_ID (include/uapi/asm-generic/siginfo.h).
type sigevent struct {
	_                  uint64
	signo, notify, tid int32
	_                  [44]byte
}

const sigevThreadID = 4

// newKickTimer creates a stopped timer for the calling thread.
func newKickTimer(clock int) (t kickTimer, err error) {
	event := sigevent{signo: int32(kickSignal), notify: sigevThreadID, tid: int32(unix.Gettid())}
	if _, _, e := unix.Syscall(unix.SYS_TIMER_CREATE, uintptr(clock), uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&t))); e != 0 {
		return 0, fmt.Errorf("timer_create: %w", e)
	}
	return t, nil
}

// set makes the timer expire after first, and then periodically; 0 stops it. Any thread may call it. It can't fail while
// the timer's thread lives.
func (t kickTimer) set(first, interval time.Duration) {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(first)), Interval: unix.NsecToTimespec(int64(interval))}
	_, _, _ = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(t), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
}

func (t kickTimer) close() { _, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(t), 0, 0) }

// offsetIn returns the offset of addr in b, and whether addr is within b.
func offsetIn(b []byte, addr uint64) (int, bool) {
	base := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b))))
	if addr < base || addr-base >= uint64(len(b)) {
		return 0, false
	}
	return int(addr - base), true
}

// bytesOf returns the raw bytes of v, for structures that are saved in the kernel's layout.
func bytesOf[T any](v *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v))
}
