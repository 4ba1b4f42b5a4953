package emulator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeWithoutACPUIsNoHang(t *testing.T) {
	const limit = 90 * time.Second
	for _, test := range []struct {
		what    string
		starved float64 // the share of its time that it waits for a CPU
		least   time.Duration
		most    time.Duration
	}{
		{"alone", 0, limit, limit},
		{"beside little work", 0.001, limit, limit + time.Second},
		{"beside much work", 0.8, 5*limit - 10*time.Second, 5 * limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if !hung(t.Context(), limit, func() time.Duration { return time.Duration(test.starved * float64(time.Since(began))) }) {
				t.Errorf("%s: it has not hung", test.what)
			}
			if took := time.Since(began); took < test.least || took > test.most {
				t.Errorf("%s: it was given up after %v", test.what, took)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if hung(ctx, limit, func() time.Duration { return 0 }) {
			t.Error("it had started")
		}
	})
}
