package operations

import (
	"context"
	"sync/atomic"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
)

// Trail remembers what a request has been recorded as, for the record of its outcome.
type Trail struct {
	first atomic.Pointer[audit.Event]
	task  atomic.Pointer[Task]
}

type trailKey struct{}

// Follow has the orders that are recorded with a context leave a trail.
func (t *Trail) Follow(ctx context.Context) context.Context {
	return context.WithValue(ctx, trailKey{}, t)
}

// Order is the first order that was recorded, which nobody may change; nil: it has not come that far.
func (t *Trail) Order() *audit.Event { return t.first.Load() }

// Recorded returns the `what` of the first order that was recorded with a context, or "".
func Recorded(ctx context.Context) (what string) {
	if t, is := ctx.Value(trailKey{}).(*Trail); is && t.Order() != nil {
		what, _ = t.Order().Detail["what"].(string)
	}
	return what
}

func leaveTrail(ctx context.Context, e audit.Event) {
	if t, is := ctx.Value(trailKey{}).(*Trail); is {
		t.first.CompareAndSwap(nil, &e)
	}
}

// track reports a request as a task. That comes before its record, so that nobody finds the record alone.
func (l *Log) track(ctx context.Context) {
	t, is := ctx.Value(trailKey{}).(*Trail)
	if task := (&Task{report: hostinfo.Task{ID: origin.Of(ctx).Order}}); is && task.report.ID != "" && t.task.CompareAndSwap(nil, task) {
		l.tasks.Store(task, nil)
	}
}

// End says that the request is answered.
func (t *Trail) End() { t.task.Load().End(nil) }
