package periodic

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestJobsAreIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second-tick/2)
		defer cancel()
		began := time.Now()
		var hung, healthy, failing int
		Run(ctx, zap.NewNop(), func() bool { return time.Since(began) >= 5*time.Second },
			Job{StartDue: func(ctx context.Context) error { hung++; <-ctx.Done(); return nil }},
			Job{Interval: time.Second, StartDue: func(context.Context) error { healthy++; return nil }},
			Job{StartDue: func(context.Context) error { failing++; return errors.New("no quorum") }},
		)
		if hung != 1 || healthy != 5 || failing != 3 {
			t.Errorf("calls: hung %d, healthy %d, failing %d", hung, healthy, failing)
		}
	})
}
