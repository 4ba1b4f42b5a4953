package throttle

import (
	"context"
	"time"
)

// DutyCycle limits the share of time that background work takes. The zero value is ready.
type DutyCycle struct{ owed time.Duration }

// Pause sleeps for d, but for a second at most. Pauses that are too short for a timer are added up.
func (c *DutyCycle) Pause(ctx context.Context, d time.Duration) {
	if c.owed += d; c.owed > time.Millisecond {
		Sleep(ctx, min(c.owed, time.Second))
		c.owed = 0
	}
}

// Pacer returns a function to call between pieces of work. It pauses for ratio times as long as the last piece took.
func Pacer(ctx context.Context, ratio int) func() {
	var c DutyCycle
	resumed := time.Now()
	return func() {
		c.Pause(ctx, time.Duration(ratio)*time.Since(resumed))
		resumed = time.Now()
	}
}
