package operations

import (
	"context"
	"sync/atomic"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
)

// Trail remembers how a request was recorded, for the record of its outcome.
type Trail struct {
	first atomic.Pointer[audit.Event]
	task  atomic.Pointer[Task]
}

type trailKey struct{}

// Attach returns a context whose recorded operations are noted in the trail.
func (t *Trail) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, trailKey{}, t)
}

// First returns the event of the first recorded operation, or nil if there is none yet. The result is read-only.
func (t *Trail) First() *audit.Event { return t.first.Load() }

// Recorded returns the `what` of the first operation that was recorded with a context, or "".
func Recorded(ctx context.Context) (what string) {
	if t, is := ctx.Value(trailKey{}).(*Trail); is && t.First() != nil {
		what, _ = t.First().Detail["what"].(string)
	}
	return what
}

func leaveTrail(ctx context.Context, e audit.Event) {
	if t, is := ctx.Value(trailKey{}).(*Trail); is {
		t.first.CompareAndSwap(nil, &e)
	}
}

// track reports a request as a task. That comes before its record, so that a reader never finds the record without the
// task.
func (l *Log) track(ctx context.Context) {
	t, is := ctx.Value(trailKey{}).(*Trail)
	if task := (&Task{report: hostinfo.Task{ID: origin.Of(ctx).OperationID}}); is && task.report.ID != "" && t.task.CompareAndSwap(nil, task) {
		l.tasks.Store(task, nil)
	}
}

// End marks the request as answered.
func (t *Trail) End() { t.task.Load().End(nil) }
