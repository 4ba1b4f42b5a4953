package supervisor

import (
	"time"
)

const (
	// activityInterval is how often a stopping guest's activity is sampled.
	effortEvery = 10 * time.Second
	// A guest is active if it uses a tenth of a CPU or writes 100 KiB per second, which is more than idle guests do.
	effortProcessor = 0.1
	effortBytes     = 100 << 10
	// activityGrace is the extra time that a guest gets after it was last active. Windows pauses between the parts of
	// an update.
	effortLasts = time.Minute
)

// activity tracks what a stopping guest has done recently. One that installs updates or hibernates is visibly active;
// one that hangs or ignores its power button is not.
type effort struct {
	looked    time.Time
	processor time.Duration // total vCPU time at the last sample
	written   uint64        // total bytes written to its disks
	atWork    time.Time     // zero if it was never seen active
}

func (e *effort) due(now time.Time) bool { return now.Sub(e.looked) >= effortEvery }

// sample records the guest's total CPU time and written bytes.
func (e *effort) take(now time.Time, processor time.Duration, written uint64) {
	if s := now.Sub(e.looked).Seconds(); !e.looked.IsZero() && written >= e.written &&
		((processor-e.processor).Seconds() >= effortProcessor*s || float64(written-e.written) >= effortBytes*s) {
		e.atWork = now
	}
	e.looked, e.processor, e.written = now, processor, written
}
