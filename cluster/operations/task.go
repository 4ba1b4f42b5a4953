package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// reportedFor is how long an ended task is still reported, while its event travels to the log and to readers.
	reportedFor    = 30 * time.Second
	pollInterval   = 200 * time.Millisecond
	maxDetailBytes = 1000
)

// ErrSuperseded ends a task as Stopped.
var ErrSuperseded = errors.New("superseded by a later command")

// ErrWithdrawn also ends a task as Stopped, when the reason for it has gone.
var ErrWithdrawn = errors.New("withdrawn")

// Task is work that this member runs. It exists only in memory, so a crash leaves nothing to clear.
type Task struct {
	log *Log

	mu        sync.Mutex
	report    hostinfo.Task
	cancel    func(error) // nil: Log.Stop refuses
	roles     []auth.Role
	stoppedBy string
}

// Start begins a task with the Lane, What, Guest and Name of spec. Without an ID, it takes that of the operation in
// ctx, if there is one.
func (l *Log) Start(ctx context.Context, spec hostinfo.Task) *Task {
	spec.Order, spec.Began = origin.Of(ctx).OperationID, time.Now()
	spec.ID = cmp.Or(spec.ID, spec.Order, origin.NewOperationID())
	t := &Task{log: l, report: spec}
	l.tasks.Store(t, nil)
	return t
}

// Cancellable lets users with one of the roles stop the task by its ID, which calls cancel.
func (t *Task) Cancellable(cancel func(error), roles ...auth.Role) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel, t.roles, t.report.Cancellable = cancel, roles, true
}

// Commit makes the task uncancellable. why is shown to users who try to stop it.
func (t *Task) Commit(why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel, t.report.Cancellable, t.report.Committed = nil, false, why
}

// Progress sets the task's progress. Without a detail, the numbers count guests.
func (t *Task) Progress(done, of int64, detail string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.Done, t.report.Of, t.report.Detail = done, of, textfmt.Short(detail, maxDetailBytes)
}

// Step adds one to the progress.
func (t *Task) Step() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report.Done++
}

// Err returns context.Canceled once a user has asked to stop the task.
func (t *Task) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stoppedBy != "" {
		return context.Canceled
	}
	return nil
}

// End records the outcome without blocking. An error after a cancellation counts as Stopped. It does nothing for a
// task that is nil or has ended.
func (t *Task) End(err error) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &t.report
	if !r.Ended.IsZero() {
		return
	}
	if r.Ended, t.cancel = time.Now(), nil; r.Lane == "" {
		return // a request ends in an order-outcome event
	}
	if r.Outcome, r.Detail = outcomeOf(err, Done); err != nil && t.stoppedBy != "" {
		r.Outcome, r.Detail = Stopped, "by "+t.stoppedBy
	}
	detail := map[string]any{
		"task": r.ID, "order_id": r.Order, "what": r.What, "name": r.Name, "began": r.Began.UTC().Format(time.RFC3339Nano),
		"outcome": r.Outcome, "reason": r.Detail, "stop_order": r.StopOrder,
	}
	maps.DeleteFunc(detail, func(_ string, v any) bool { return v == "" })
	t.log.records.Note(audit.TaskEnd, r.Guest, 0, detail)
}

// Follow polls check in the background, and ends the task when it returns true or an error. When quit closes, the task
// is dropped without an outcome: its work goes on without this daemon.
func (t *Task) Follow(quit <-chan struct{}, check func() (bool, error)) {
	go func() {
		for tick := time.Tick(pollInterval); ; {
			if reached, err := check(); reached || err != nil {
				t.End(err)
				return
			}
			select {
			case <-tick:
			case <-quit:
				t.log.tasks.Delete(t)
				return
			}
		}
	}()
}

// eachTask yields the tasks, each while it is locked.
func (l *Log) eachTask(yield func(*Task) bool) {
	l.tasks.Range(func(key, _ any) bool {
		t := key.(*Task)
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.report.Ended.IsZero() && time.Since(t.report.Ended) > reportedFor {
			l.tasks.Delete(t)
			return true
		}
		return yield(t)
	})
}

// Tasks reports the tasks that run or have just ended.
func (l *Log) Tasks() (all []hostinfo.Task) {
	for t := range l.eachTask {
		all = append(all, t.report)
	}
	// A request shares its ID with the work that it started. Release 0.3.0 reads the progress of the first.
	slices.SortFunc(all, func(a, b hostinfo.Task) int { return b.Began.Compare(a.Began) })
	return all
}

// StopRoles returns the roles that may call Stop for a task.
func (l *Log) StopRoles(id string) []auth.Role {
	for t := range l.eachTask {
		if t.report.ID == id && t.roles != nil {
			return t.roles
		}
	}
	return []auth.Role{auth.Administrator}
}

// Stop cancels a task that is Cancellable.
func (l *Log) Stop(ctx context.Context, id, by string) error {
	for t := range l.eachTask {
		if t.report.ID == id && t.cancel != nil {
			t.stoppedBy, t.report.StopOrder = by, origin.Of(ctx).OperationID
			t.cancel(fmt.Errorf("%s cancelled the operation", by))
			return nil
		}
	}
	return fmt.Errorf("%w: %s is no longer running that operation", errdefs.ErrRefused, l.member)
}

// Stopping records who is about to cancel a guest's tasks with a dedicated command, such as `backup stop`.
func (l *Log) Stopping(ctx context.Context, guest, by, what string) {
	for t := range l.eachTask {
		if t.report.Guest == guest && t.stoppedBy == "" && t.report.What == what {
			t.stoppedBy, t.report.StopOrder = Name(by), origin.Of(ctx).OperationID
		}
	}
}
