// Package operations determines who has requested an operation, and records it in the event log.
//
// Invariants: An operation is in the event log before it is executed, unless waiting for the log would do harm; then it
// is logged as soon as possible. An operation is attributed to a user only if the user's own request or signature
// proves it.
package operations

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
)

// recordTimeout limits the wait for the event log for an operation that is executed regardless.
const recordTimeout = 5 * time.Second

// Log records the operations that this member executes or forwards.
type Log struct {
	member  string // this one
	events  *audit.Log
	records *eventqueue.Recorder
	log     *zap.Logger
	tasks   sync.Map // keys are *Task
}

// NewLog returns the Log of a member. Operations that wait for the event log are written to events directly, all others
// through records.
func NewLog(member string, events *audit.Log, records *eventqueue.Recorder, log *zap.Logger) *Log {
	return &Log{member: member, events: events, records: records, log: log}
}

// Record records an operation before it is executed. After an error the operation must not be executed.
func (l *Log) Record(ctx context.Context, operator, guest, what string, detail map[string]any) error {
	e := event(ctx, operator, guest, what, detail)
	l.track(ctx)
	if err := l.events.Append(ctx, e); err != nil {
		return fmt.Errorf("not done, because the event log of %s can't be written; another member may do it: %w", l.member, err)
	}
	leaveTrail(ctx, e)
	return nil
}

// RecordForGuests repeats the record of an operation on a host for each of its guests, so that a guest's events show
// everything that was done to it. It does not block.
func (l *Log) RecordForGuests(ctx context.Context, operator string, guests []string, what string, detail map[string]any) {
	for _, guest := range guests {
		l.records.Add(event(ctx, operator, guest, what, maps.Clone(detail)))
	}
}

// RecordAnyway is Record for an operation that a failing log must not prevent, such as stopping a guest. What can't be
// recorded now is recorded later.
func (l *Log) RecordAnyway(ctx context.Context, operator, guest, what string, detail map[string]any) {
	e := event(ctx, operator, guest, what, detail)
	l.track(ctx)
	leaveTrail(ctx, e)
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := l.events.Append(ctx, e); err != nil {
		l.log.Error("an operation is running, but can't be recorded yet", zap.String("guest", guest), zap.String("what", what), zap.Error(err))
		l.records.Add(e)
	}
}

// RecordFor is Record for an operation that another member has forwarded. If waits is false, the event is queued, and
// there is no error.
func (l *Log) RecordFor(ctx context.Context, g Requester, guest, what string, detail map[string]any, waits bool) error {
	detail["member"] = g.member
	if g.user == "" && g.claimedOperator != "" {
		detail["operator"] = g.claimedOperator
	}
	if !waits {
		l.records.Add(event(ctx, g.Actor(), guest, what, detail))
		return nil
	}
	return l.Record(ctx, g.Actor(), guest, what, detail)
}

// RecordDecided records an operation that another member has submitted to Raft through this one. It does not block.
func (l *Log) RecordDecided(o consensus.Operation) {
	detail := map[string]any{}
	if o.Name != "" {
		detail["name"] = o.Name
	}
	if o.Role != "" {
		detail["role"] = o.Role
	}
	_ = l.RecordFor(origin.With(context.Background(), o.Origin), Requester{member: o.Member, user: o.User, claimedOperator: o.Operator}, o.Guest, o.Action, detail, false) // which can't fail, as it does not wait
}

func event(ctx context.Context, operator, guest, what string, detail map[string]any) audit.Event {
	if detail == nil {
		detail = map[string]any{}
	}
	detail["what"] = what
	origin.Of(ctx).AddTo(detail)
	return audit.Event{Time: time.Now(), Kind: audit.Operator, Guest: guest, Actor: Name(operator), Detail: detail}
}

// Name returns an operator's name for the event log, with a default for an empty one.
func Name(operator string) string {
	if operator == "" {
		return "operator"
	}
	return operator
}

// Requester identifies who requested an operation that another member has forwarded, as far as this member can verify.
type Requester struct {
	member          string // that forwarded it
	user            string // who signed it; "" if it is unsigned
	claimedOperator string // the operator that the member names; unverified
}

// Actor returns the requester's name in the event log.
func (g Requester) Actor() string {
	if g.user != "" {
		return auth.UserPrefix + g.user
	}
	return auth.MemberPrefix + g.member
}
