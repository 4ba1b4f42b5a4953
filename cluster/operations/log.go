// Package operations knows who has given an order, and has the event log know of it.
//
// Invariants. An order is in the event log before it is carried out, unless waiting for the log would do harm: then it is there as soon as
// possible. A user's name stands beside an order only if the user's own request or signature has shown it.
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

// recordTime limits the wait for the event log where an order is carried out anyway.
const recordTime = 5 * time.Second

// Log records the orders that this member carries out or passes on.
type Log struct {
	member  string // this one
	events  *audit.Log
	records *eventqueue.Recorder
	log     *zap.Logger
	tasks   sync.Map // keys are *Task
}

// NewLog makes a Log of a member. Orders that wait for the event log are written to events directly, all others through records.
func NewLog(member string, events *audit.Log, records *eventqueue.Recorder, log *zap.Logger) *Log {
	return &Log{member: member, events: events, records: records, log: log}
}

// Record records an order before it is carried out. After an error the order must not be carried out.
func (l *Log) Record(ctx context.Context, operator, guest, what string, detail map[string]any) error {
	e := event(ctx, operator, guest, what, detail)
	l.track(ctx)
	if err := l.events.Append(ctx, e); err != nil {
		return fmt.Errorf("not done, because the event log of %s can't be written; another member may do it: %w", l.member, err)
	}
	leaveTrail(ctx, e)
	return nil
}

// Concerns repeats the record of an order about a host for each of its guests, so that the events of a guest have all that was done to it. It
// does not block.
func (l *Log) Concerns(ctx context.Context, operator string, guests []string, what string, detail map[string]any) {
	for _, guest := range guests {
		l.records.Add(event(ctx, operator, guest, what, maps.Clone(detail)))
	}
}

// RecordAnyway is Record for an order that never waits for the log: to stop a guest. What can't be recorded now is recorded later.
func (l *Log) RecordAnyway(ctx context.Context, operator, guest, what string, detail map[string]any) {
	e := event(ctx, operator, guest, what, detail)
	l.track(ctx)
	leaveTrail(ctx, e)
	ctx, cancel := context.WithTimeout(ctx, recordTime)
	defer cancel()
	if err := l.events.Append(ctx, e); err != nil {
		l.log.Error("an operation is running, but can't be recorded yet", zap.String("guest", guest), zap.String("what", what), zap.Error(err))
		l.records.Add(e)
	}
}

// RecordFor is Record for an order that another member has passed on. If waits is false, the event is written as soon as that is possible, and
// there is no error.
func (l *Log) RecordFor(ctx context.Context, g Giver, guest, what string, detail map[string]any, waits bool) error {
	detail["member"] = g.member
	if g.user == "" && g.claim != "" {
		detail["operator"] = g.claim
	}
	if !waits {
		l.records.Add(event(ctx, g.Actor(), guest, what, detail))
		return nil
	}
	return l.Record(ctx, g.Actor(), guest, what, detail)
}

// Decided records an order that another member has had decided through this one. It does not block.
func (l *Log) Decided(o consensus.Order) {
	detail := map[string]any{}
	if o.Name != "" {
		detail["name"] = o.Name
	}
	if o.Role != "" {
		detail["role"] = o.Role
	}
	_ = l.RecordFor(origin.With(context.Background(), o.Origin), Giver{member: o.Member, user: o.User, claim: o.Operator}, o.Guest, o.What, detail, false) // which can't fail, as it does not wait
}

func event(ctx context.Context, operator, guest, what string, detail map[string]any) audit.Event {
	if detail == nil {
		detail = map[string]any{}
	}
	detail["what"] = what
	origin.Of(ctx).Tell(detail)
	return audit.Event{Time: time.Now(), Kind: audit.Operator, Guest: guest, Actor: Name(operator), Detail: detail}
}

// Name is how the event log calls an operator, who may have given no name.
func Name(operator string) string {
	if operator == "" {
		return "operator"
	}
	return operator
}

// Giver is who has given an order that came from another member, as far as this member can know.
type Giver struct {
	member string // that has passed it on
	user   string // who has signed it; "": nobody
	claim  string // whom the member names; nobody has shown it
}

// Actor is the giver's name in the event log.
func (g Giver) Actor() string {
	if g.user != "" {
		return auth.UserPrefix + g.user
	}
	return auth.MemberPrefix + g.member
}
