// Package eventqueue writes a daemon's events to the event log asynchronously. Callers never block: while the log is
// unwritable, events wait in memory, in order.
//
// An action that must be logged before it happens, such as an operation, uses audit.Log.Append instead.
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
	// summarizeInterval is how often summaries of repeated events are written if they are due.
	summarizeInterval = 10 * time.Second
	// writeTimeout bounds the wait for one event to be written.
	writeTimeout = 5 * time.Second
	// maxQueued bounds the events that Run has not received yet.
	maxQueued = 1024
	// maxBacklog bounds the events that wait for an unwritable log. The newest are kept.
	maxBacklog = 1000
)

// Recorder accepts events from the daemon's start, and writes them while Run is running.
type Recorder struct {
	log   *zap.Logger
	queue chan audit.Event
}

// New returns a Recorder that reports lost events to log.
func New(log *zap.Logger) *Recorder {
	return &Recorder{log: log, queue: make(chan audit.Event, maxQueued)}
}

// Note records an event with the daemon as its actor. It does not block.
func (r *Recorder) Note(kind audit.Kind, guest string, term raftstate.Term, detail map[string]any) {
	r.Add(audit.Event{Time: time.Now(), Kind: kind, Guest: guest, Term: uint64(term), Actor: "daemon", Detail: detail})
}

// AccessDenied records that a request was refused for lack of permission. It does not block.
func (r *Recorder) AccessDenied(actor string, detail map[string]any) {
	r.Add(audit.Event{Time: time.Now(), Kind: audit.Access, Actor: actor, Detail: detail})
}

// Add records an event with any actor. It does not block.
func (r *Recorder) Add(e audit.Event) {
	select {
	case r.queue <- e:
	default:
		r.log.Error("the event log does not keep up; an event is lost", zap.String("kind", string(e.Kind)), zap.String("guest", e.Guest), zap.Any("detail", e.Detail))
	}
}

// Run writes events until ctx ends, and then drains the queue. late holds earlier events, which are written first.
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
		if late = append(late, e); len(late) > maxBacklog {
			r.log.Error("the event log can't be written; an event is lost", zap.String("kind", string(late[0].Kind)), zap.Any("detail", late[0].Detail))
			late = late[1:]
		}
		write()
	}
	t := time.NewTicker(summarizeInterval)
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
