// Package periodic runs the loop that starts a daemon's scheduled work. Each Job decides what is due.
package periodic

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	tick       = 250 * time.Millisecond
	retryPause = 2 * time.Second // the minimum after an error
)

// Job is one kind of scheduled work.
type Job struct {
	Name     string
	Interval time.Duration
	// StartDue starts whatever is due. It never overlaps with itself, and delays no other Job.
	StartDue func(context.Context) error
}

// Run calls the jobs whenever ready returns true. It returns when ctx is done and all calls have returned.
func Run(ctx context.Context, log *zap.Logger, ready func() bool, jobs ...Job) {
	var calls sync.WaitGroup
	defer calls.Wait()
	busy, next := make([]atomic.Bool, len(jobs)), make([]time.Time, len(jobs))
	for throttle.Sleep(ctx, tick) {
		now := time.Now()
		for i, job := range jobs {
			if busy[i].Load() || now.Before(next[i]) || !ready() {
				continue
			}
			busy[i].Store(true)
			next[i] = now.Add(job.Interval)
			calls.Go(func() {
				defer busy[i].Store(false)
				if err := job.StartDue(ctx); err != nil {
					log.Debug("scheduled work is postponed", zap.String("job", job.Name), zap.Error(err))
					throttle.Sleep(ctx, retryPause)
				}
			})
		}
	}
}
