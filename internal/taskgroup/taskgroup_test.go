package taskgroup

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// What has begun is waited for, and nothing begins after the end.
func TestTheEndOfTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		g := New(ctx)
		var begun, over atomic.Int64
		for range 10 {
			go func() {
				for g.Go(func() {
					<-g.Context().Done()
					time.Sleep(time.Second)
					over.Add(1)
				}) {
					begun.Add(1)
					time.Sleep(time.Minute)
				}
			}()
		}
		time.Sleep(3*time.Minute + time.Second)
		end()
		g.Wait()
		if n := begun.Load(); n != 40 || over.Load() != n {
			t.Errorf("%d tasks were begun, and %d are over", n, over.Load())
		}
		if g.Go(func() { t.Error("a task begins after the end") }) {
			t.Error("it reports that a task has started")
		}
		time.Sleep(time.Hour)
	})
}
