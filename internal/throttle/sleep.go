package throttle

import (
	"context"
	"time"
)

// Sleep waits for d. It returns false if ctx is done.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil // both may be ready
	case <-ctx.Done():
		return false
	}
}
