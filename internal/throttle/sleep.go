package throttle

import (
	"context"
	"time"
)

// Sleep waits, and reports false where ctx ended meanwhile.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil // both may have come
	case <-ctx.Done():
		return false
	}
}
