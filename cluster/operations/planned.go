package operations

import (
	"context"
	"errors"
	"maps"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Outcomes of operations, as in the event log.
const (
	Done    = "done"
	Begun   = "begun" // its effects were not waited for
	Refused = "refused"
	Failed  = "failed"
	Stopped = "stopped" // only tasks
	Unknown = "unknown"
)

// Self returns this member's name as an actor.
func (l *Log) Self() string { return auth.MemberPrefix + l.member }

// RunPlanned records an operation that this member starts because a user has scheduled it, runs it, and records its
// outcome, as outcomeOf names it. The user is not present to sign it, so the member is the actor and the user's
// name is a detail.
func (l *Log) RunPlanned(ctx context.Context, planner, what string, detail map[string]any, success string, do func(context.Context) error) error {
	var t Trail
	defer t.End()
	ctx = origin.With(t.Attach(ctx), origin.Origin{OperationID: origin.NewOperationID()})
	detail["operator"] = planner
	if err := l.Record(ctx, l.Self(), "", what, maps.Clone(detail)); err != nil {
		return err
	}
	err := do(ctx)
	outcome, reason := outcomeOf(err, success)
	l.outcome(ctx, what, detail, outcome, reason)
	return err
}

func outcomeOf(err error, success string) (outcome, reason string) {
	switch outcome = Failed; {
	case err == nil:
		return success, ""
	case errors.Is(err, ErrSuperseded), errors.Is(err, ErrWithdrawn):
		outcome = Stopped
	case errors.Is(err, consensus.ErrUnknown), errors.Is(err, errdefs.ErrTimeout): // it may be or may become committed
		outcome = Unknown
	}
	return outcome, textfmt.Short(err.Error(), maxDetailBytes)
}

// RecordSkipped records that a scheduled operation was not started. It does not block.
func (l *Log) RecordSkipped(planner, what string, detail map[string]any, outcome, reason string) {
	detail["operator"] = planner
	l.outcome(context.Background(), what, detail, outcome, reason)
}

func (l *Log) outcome(ctx context.Context, what string, detail map[string]any, outcome, reason string) {
	e := event(ctx, l.Self(), "", what, maps.Clone(detail))
	if e.Kind, e.Detail["outcome"] = audit.OrderOutcome, outcome; reason != "" {
		e.Detail["reason"] = reason
	}
	l.records.Add(e)
}
