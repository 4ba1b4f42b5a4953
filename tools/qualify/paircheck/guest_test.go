package paircheck

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
)

// If the guest disappears, the work on it ends and the report explains why; an interruption stays an interruption.
func TestWhile(t *testing.T) {
	wait := func(ctx context.Context) ([]qualify.Check, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, c := range []struct {
		name     string
		end      func(lost context.CancelCauseFunc, interrupt context.CancelFunc)
		wantText string
	}{
		{"lost", func(lost context.CancelCauseFunc, _ context.CancelFunc) { lost(errors.New("the daemon is ending")) }, "the daemon is ending"},
		{"interrupted", func(_ context.CancelCauseFunc, interrupt context.CancelFunc) { interrupt() }, "interrupted"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		lives, lost := context.WithCancelCause(ctx)
		r := qualify.New("1", "ann", time.Now())
		steps.New(r, nil).Do(ctx, steps.Step{Question: failoverGuestQuestion, Limit: time.Minute, Run: whileGuestExists(lives, func(ctx context.Context) ([]qualify.Check, error) {
			c.end(lost, interrupt)
			return wait(ctx)
		})})
		if len(r.Checks) != 1 || !r.Checks[0].Open || !strings.Contains(r.Checks[0].Seen, c.wantText) {
			t.Errorf("%s: %+v", c.name, r.Checks)
		}
		lost(nil)
		interrupt()
	}
}
