// Package eventqueue writes into the event log what a daemon notes beside its work. Nobody waits for that: while the log can't be written the
// events wait in memory, in their order.
//
// What may happen only once it is recorded, as an operator's order, goes to audit.Log.Append instead.
package eventqueue

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// settleEvery is how often sums of repeated events are looked for that are due.
	settleEvery = 10 * time.Second
	// writeTimeout bounds the wait for one event to be written.
	writeTimeout = 5 * time.Second
	// queueMax bounds the events that were noted and not taken yet.
	queueMax = 1024
	// lateMax bounds the events that wait for a log that can't be written. The newest are kept.
	lateMax = 1000
)

// Recorder takes events, from the start of the daemon on, and writes them while Run does.
type Recorder struct {
	log   *zap.Logger
	queue chan audit.Event
}

// New makes a recorder. log is told of events that get lost.
func New(log *zap.Logger) *Recorder {
	return &Recorder{log: log, queue: make(chan audit.Event, queueMax)}
}

// Note records something that the daemon has seen or done by itself. It does not block.
func (r *Recorder) Note(kind audit.Kind, guest string, term raftstate.Term, detail map[string]any) {
	r.Add(audit.Event{Time: time.Now(), Kind: kind, Guest: guest, Term: uint64(term), Actor: "daemon", Detail: detail})
}

// TurnedAway records that somebody's request was refused for want of a right to it. It does not block.
func (r *Recorder) TurnedAway(actor string, detail map[string]any) {
	r.Add(audit.Event{Time: time.Now(), Kind: audit.Access, Actor: actor, Detail: detail})
}

// Add records an event of anybody. It does not block.
func (r *Recorder) Add(e audit.Event) {
	select {
	case r.queue <- e:
	default:
		r.log.Error("the event log does not keep up; an event is lost", zap.String("kind", string(e.Kind)), zap.String("guest", e.Guest), zap.Any("detail", e.Detail))
	}
}

// Run writes events until ctx ends, and then those that were noted by that time. late are events from before, which come first.
func (r *Recorder) Run(ctx context.Context, to *audit.Log, late []audit.Event) {
	write := func() {
		for len(late) > 0 {
			ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
			err := to.Record(ctx, late[0])
			cancel()
			if err != nil && !errors.Is(err, audit.ErrUncertain) && to.Unwritable() != nil {
				break
			}
			if err != nil {
				r.log.Error("an event can't be written", zap.String("kind", string(late[0].Kind)), zap.Any("detail", late[0].Detail), zap.Error(err))
			}
			late = late[1:]
		}
	}
	take := func(e audit.Event) {
		if late = append(late, e); len(late) > lateMax {
			r.log.Error("the event log can't be written; an event is lost", zap.String("kind", string(late[0].Kind)), zap.Any("detail", late[0].Detail))
			late = late[1:]
		}
		write()
	}
	t := time.NewTicker(settleEvery)
	defer t.Stop()
	for {
		select {
		case e := <-r.queue:
			take(e)
		case <-t.C:
			write()
			if err := to.Settle(ctx); err != nil && ctx.Err() == nil {
				r.log.Error("summarize repeated events in the event log", zap.Error(err))
			}
		case <-ctx.Done():
			for {
				select {
				case e := <-r.queue:
					take(e)
				default:
					return
				}
			}
		}
	}
}
