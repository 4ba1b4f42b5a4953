package nbdexport

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const backgroundNice = 10

// LowerPriority lets guests and replicas run before this process and its future children. With SCHED_BATCH, their
// frequent wake-ups do not preempt other tasks. SCHED_IDLE could starve a backup on a busy host. Errors are ignored,
// because an export works at any priority.
func LowerPriority() {
	for changed := true; changed; { // a thread may have started another one meanwhile
		changed = false
		threads, _ := os.ReadDir("/proc/self/task")
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			attr, err := unix.SchedGetAttr(id, 0)
			if err == nil && (attr.Policy == unix.SCHED_NORMAL || attr.Policy == unix.SCHED_BATCH && attr.Nice < backgroundNice) {
				changed = unix.SchedSetAttr(id, &unix.SchedAttr{Policy: unix.SCHED_BATCH, Nice: max(attr.Nice, backgroundNice)}, 0) == nil || changed
			}
		}
	}
}
