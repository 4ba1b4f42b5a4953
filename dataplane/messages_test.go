package dataplane

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing"
)

// The daemon is notified of a change at the next poll, and of an idle guest a little less often.
func TestIdleStatusIsReportedNowAndThen(t *testing.T) {
	var last sentStatus
	status := func(epochs uint64) ipc.Status {
		return ipc.Status{Guest: "g", Epochs: epochs, TimingsUs: map[string]ipc.Summary{"pause": {P50: 100}}}
	}
	for poll, c := range []struct {
		epochs uint64
		news   bool
	}{{1, true}, {1, false}, {1, false}, {1, false}, {1, true}, {1, false}, {2, true}, {2, false}, {1, true}} {
		if last.shouldSend(status(c.epochs)) != c.news {
			t.Errorf("poll %d, %d epochs: reported is %v", poll, c.epochs, !c.news)
		}
	}
}

// What changes at the same time is one report to the daemon: each costs both processes some of the time for which a guest's clients wait.
func TestChangesAreReportedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		changed := make(chan struct{}, 1)
		var reported atomic.Int32
		began := time.Now()
		ticks := fencing.NewTicker(func() time.Duration { return time.Since(began) }, statusInterval, "a")
		go coalesceChanges(ctx, ticks, changed, func(bool) { reported.Add(1) })
		for range 12 {
			select {
			case changed <- struct{}{}:
			default:
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(coalesceDelay)
		synctest.Wait()
		if n := reported.Load(); n != 1 {
			t.Errorf("%d reports of changes within 12 ms", n)
		}
		changed <- struct{}{}
		time.Sleep(coalesceDelay + time.Millisecond)
		synctest.Wait()
		if n := reported.Load(); n != 2 {
			t.Errorf("%d reports after a later change", n)
		}
		time.Sleep(4 * statusInterval)
		synctest.Wait()
		if n := reported.Load(); n < 5 || n > 6 {
			t.Errorf("%d reports after a second in which nothing has changed", n)
		}
		cancel()
		synctest.Wait()
	})
}
