package hostinit

import (
	"errors"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated/control"
)

const batchTimerSlack = 2 * time.Millisecond

// scheduleInBatches applies control.BatchVariable to the processes that this goroutine starts, and to their descendants.
//
// QEMU flushes its TLB and jump cache at every switch of address space, and the runtime of a busy Go program wakes a
// thread as often as every 20 µs. Timer slack merges those wake-ups, and with SCHED_BATCH they don't preempt the
// running process.
func scheduleInBatches() error {
	if os.Getenv(control.BatchVariable) == "" {
		return nil
	}
	runtime.LockOSThread() // a child inherits both from the thread that forks
	return errors.Join(
		unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_BATCH}, 0),
		unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(batchTimerSlack), 0, 0, 0))
}
