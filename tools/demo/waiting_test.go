package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitsHaveADefaultLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitor(&cluster{})
		expect := func(ctx context.Context, limit time.Duration) {
			began := time.Now()
			if _, err := m.await(ctx, "protected", protected); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != limit {
				t.Errorf("%v after %v, want a timeout after %v", err, time.Since(began), limit)
			}
		}
		expect(t.Context(), defaultWaitTimeout)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		expect(ctx, time.Hour)
	})
}

// A long wait is spoken of, a short one is not, and nothing comes after its end.
func TestLongWaitsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged []string
		logf := func(format string, a ...any) { logged = append(logged, fmt.Sprintf(format, a...)) }
		state := func() string { return "for rain" }
		over := logWhileWaiting(logf, state)
		time.Sleep(longWait / 2)
		over()
		over = logWhileWaiting(logf, state)
		time.Sleep(2*longWait + time.Second)
		over()
		time.Sleep(2 * longWait)
		if want := []string{"still waiting after 20 s for rain", "still waiting after 40 s for rain"}; !slices.Equal(logged, want) {
			t.Errorf("logged %q, want %q", logged, want)
		}
	})
}
