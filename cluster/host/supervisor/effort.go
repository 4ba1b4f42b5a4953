package supervisor

import (
	"time"
)

const (
	// effortEvery is how often a guest that is to stop is looked at.
	effortEvery = 10 * time.Second
	// A guest is at work that has a tenth of a processor, or writes 100 KiB a second: more than idle ones do.
	effortProcessor = 0.1
	effortBytes     = 100 << 10
	// effortLasts is for how long one that has been at work is given more time. Windows pauses between the parts of an update.
	effortLasts = time.Minute
)

// effort is what a guest that is to stop has done lately. One that installs updates or writes its memory to a disk is visibly at work; one that
// hangs, or does not know its power button, is not.
type effort struct {
	looked    time.Time
	processor time.Duration // that its processors have run, by then
	written   uint64        // to its disks, in bytes
	atWork    time.Time     // when it was seen at work last; zero: it was not
}

func (e *effort) due(now time.Time) bool { return now.Sub(e.looked) >= effortEvery }

// take notes for how long the guest's processors have run until now, and how much it has written.
func (e *effort) take(now time.Time, processor time.Duration, written uint64) {
	if s := now.Sub(e.looked).Seconds(); !e.looked.IsZero() && written >= e.written &&
		((processor-e.processor).Seconds() >= effortProcessor*s || float64(written-e.written) >= effortBytes*s) {
		e.atWork = now
	}
	e.looked, e.processor, e.written = now, processor, written
}
