package fencing

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Clock returns the time since a fixed origin. It is monotonic.
type Clock func() time.Duration

// Boot reads CLOCK_BOOTTIME. Unlike Go's monotonic clock, it includes time in which the host was suspended.
func Boot() time.Duration { return read(unix.CLOCK_BOOTTIME) }

// CPUTime returns the CPU time that this process has used, including its guest's.
func CPUTime() time.Duration { return read(unix.CLOCK_PROCESS_CPUTIME_ID) }

func read(clock uintptr) time.Duration {
	var ts unix.Timespec
	// unix.ClockGettime would wake the Go scheduler's monitor thread in an idle process, as if the call could block.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic("clock_gettime: " + errno.Error()) // every Linux since 2.6.39 has both clocks
	}
	return time.Duration(ts.Nano())
}
