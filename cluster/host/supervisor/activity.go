package supervisor

import (
	"time"
)

const (
	// activityInterval is how often a stopping guest's activity is sampled.
	activityInterval = 10 * time.Second
	// A guest is active if it uses a tenth of a CPU or writes 100 KiB per second, which is more than idle guests do.
	activeCPUs           = 0.1
	activeBytesPerSecond = 100 << 10
	// activityGrace is the extra time that a guest gets after it was last active. Windows pauses between the parts of
	// an update.
	activityGrace = time.Minute
)

// activity tracks what a stopping guest has done recently. One that installs updates or hibernates is visibly active;
// one that hangs or ignores its power button is not.
type activity struct {
	sampled    time.Time
	cpu        time.Duration // total vCPU time at the last sample
	written    uint64        // total bytes written to its disks
	lastActive time.Time     // zero if it was never seen active
}

func (e *activity) due(now time.Time) bool { return now.Sub(e.sampled) >= activityInterval }

// sample records the guest's total CPU time and written bytes.
func (e *activity) sample(now time.Time, cpu time.Duration, written uint64) {
	if s := now.Sub(e.sampled).Seconds(); !e.sampled.IsZero() && written >= e.written &&
		((cpu-e.cpu).Seconds() >= activeCPUs*s || float64(written-e.written) >= activeBytesPerSecond*s) {
		e.lastActive = now
	}
	e.sampled, e.cpu, e.written = now, cpu, written
}
