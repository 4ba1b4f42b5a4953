// Package switchover decides whether a mirrored guest has time to move live, or has to restart on its mirror. It is pure.
package switchover

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// bestRate is the speed in bytes per second that no memory copy is expected to exceed: 10 Gbit/s.
const bestRate = 1250e6

// Budget is the time that a memory copy may take. The zero value is unlimited.
type Budget struct {
	Limit time.Duration
	// Trial is the time after which a copy is abandoned early, if its speed so far would not meet the Limit.
	Trial time.Duration
}

// Within returns a budget that lets a copy use all of limit, because the guest serves its clients meanwhile.
func Within(limit time.Duration) Budget {
	limit = max(limit, 1)
	return Budget{Limit: limit, Trial: limit}
}

// Outage returns the budget of a guest that can't serve its clients. A fault shorter than its restart delay never
// restarts it.
func Outage(s raftstate.Spec) Budget {
	return Budget{Limit: 3 * s.RestartDelay(), Trial: s.RestartDelay()}
}

// Copy tracks the progress of a memory copy, which may have begun before the switchover.
type Copy struct {
	// Latched is true if the process switches over by itself after the copy, as in version 0.4.0. Only a stalled copy
	// is then abandoned.
	Latched bool

	seen              bool
	done, gain, left  uint64
	elapsed, advanced time.Duration
}

// Observe records the bytes copied and the bytes left, at a time since the switchover began.
func (c *Copy) Observe(elapsed time.Duration, done, left uint64) {
	if c.seen && done > c.done {
		c.gain, c.advanced = c.gain+done-c.done, elapsed
	}
	c.seen, c.done, c.left, c.elapsed = true, done, left, elapsed
}

// Exceeds reports whether the copy should be abandoned.
func (c *Copy) Exceeds(b Budget) bool {
	switch {
	case b.Limit == 0 || c.elapsed < b.Trial:
		return false
	case c.Latched:
		return c.elapsed-c.advanced >= b.Limit
	}
	return c.elapsed >= b.Limit || float64(c.left)*c.elapsed.Seconds() > float64(c.gain)*(b.Limit-c.elapsed).Seconds()
}

// Forecast is what a host's shutdown would do with a mirrored guest.
type Forecast struct {
	Bytes  uint64        `json:"bytes"` // of memory to copy
	Within time.Duration `json:"within_ns"`
}

// Restarts reports whether the copy is too large to be attempted.
func (f Forecast) Restarts() bool { return float64(f.Bytes) > bestRate*f.Within.Seconds() }

// Text completes a sentence whose subject is the guest.
func (f Forecast) Text(mirror string) string {
	if f.Restarts() {
		return fmt.Sprintf("would shut down and restart on %s, because %s of memory can't be copied within %v", mirror, textfmt.Size(f.Bytes), f.Within)
	}
	return fmt.Sprintf("would shut down and restart on %s, unless %s of memory can be copied within %v (%s/s) to move it live",
		mirror, textfmt.Size(f.Bytes), f.Within, textfmt.Size(uint64(float64(f.Bytes)/max(f.Within, 1).Seconds())))
}
