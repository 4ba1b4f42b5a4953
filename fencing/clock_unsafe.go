package fencing

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Clock tells the time since some fixed moment. It never goes back.
type Clock func() time.Duration

// Boot is CLOCK_BOOTTIME: unlike Go's monotonic clock it counts the time in which the host slept.
func Boot() time.Duration {
	var ts unix.Timespec
	// unix.ClockGettime would wake the monitor thread of Go's scheduler in an idle process, as if the call could wait.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic("CLOCK_BOOTTIME: " + errno.Error()) // every Linux since 2.6.39 has it
	}
	return time.Duration(ts.Nano())
}
