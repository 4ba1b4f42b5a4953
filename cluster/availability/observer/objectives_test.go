package observer

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
)

// Evaluating objectives makes the members read the whole month, so it is done rarely. A new objective still counts at
// once.
func TestObjectivesAreEvaluatedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "a", "b")
		c := s.members["a"].c
		began := time.Now()
		var asked, wanted atomic.Int64
		wanted.Store(60)
		ask := c.Ask
		c.Ask = func(ctx context.Context, member, what string, in, out any) error {
			asked.Add(1)
			return ask(ctx, member, what, in, out)
		}
		c.Now, c.Boot = time.Now, func() time.Duration { return time.Since(began) }
		c.Objectives = func() map[string]availability.Objective {
			return map[string]availability.Objective{"ehr": {UnprotectedMaxSeconds: wanted.Load()}}
		}
		ctx, end := context.WithCancel(t.Context())
		defer end()
		go c.Watch(ctx)
		evaluate := func(after time.Duration, most, seconds int64) {
			t.Helper()
			asked.Store(0)
			time.Sleep(after)
			synctest.Wait()
			if got := c.Compared(); len(got) != 1 || got[0].MaxSeconds != seconds || asked.Load() > most {
				t.Errorf("%+v after %v, and the others were asked %d times", got, after, asked.Load())
			}
		}
		evaluate(30*time.Second, 1, 60)
		evaluate(time.Hour, 12, 60)
		wanted.Store(90)
		evaluate(30*time.Second, 2, 90)
	})
}
