package fencing

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Clock tells the time since some fixed moment. It never goes back.
type Clock func() time.Duration

// Boot is CLOCK_BOOTTIME: unlike Go's monotonic clock it counts the time in which the host slept.
func Boot() time.Duration { return read(unix.CLOCK_BOOTTIME) }

// CPUTime is the CPU time that this process has used, including its guest's.
func CPUTime() time.Duration { return read(unix.CLOCK_PROCESS_CPUTIME_ID) }

func read(clock uintptr) time.Duration {
	var ts unix.Timespec
	// unix.ClockGettime would wake the monitor thread of Go's scheduler in an idle process, as if the call could wait.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic("clock_gettime: " + errno.Error()) // every Linux since 2.6.39 has both clocks
	}
	return time.Duration(ts.Nano())
}
