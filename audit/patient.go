package audit

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// errEvent says that this event can't be written, though the log can.
var errEvent = errors.New("invalid event")

// failure says why and since when nothing can be written.
type failure struct {
	err   error
	since time.Time
}

// OpenPatient is OpenLimited for a daemon, which goes on without its event log: guests must not depend on it. If the
// log can't be opened, Unwritable says why, and each use tries again.
func OpenPatient(path, host string, limits Limits) *Log {
	l := newLog(path, host, limits)
	l.note(context.Background(), l.reopen(context.Background()))
	return l
}

func (l *Log) reopen(ctx context.Context) error {
	f, err := openFile(l.path)
	if err != nil {
		return explain(err)
	}
	return l.begin(ctx, f)
}

// note remembers whether the log could be written.
func (l *Log) note(ctx context.Context, err error) {
	switch {
	case err == nil && !l.wrote: // nothing was written, so this says nothing about the log
	case err == nil:
		l.failure.Store(nil)
	case errors.Is(err, errEvent), ctx.Err() != nil:
	case l.failure.Load() != nil:
		l.failure.Store(&failure{err, l.failure.Load().since})
	default:
		l.failure.Store(&failure{err, l.now()})
	}
}

// Unwritable says why nothing can be written to the log; nil: the last event was written, or none was tried.
func (l *Log) Unwritable() error {
	if f := l.failure.Load(); f != nil {
		return f.err
	}
	return nil
}

// Check looks whether somebody has moved or replaced the file, and then goes on with a log-break event. If the last
// event could not be written, it tries to write one that says so.
func (l *Log) Check(ctx context.Context) error {
	return l.inTurn(ctx, func() error {
		f := l.failure.Load()
		if f == nil {
			return nil
		}
		return l.write(Event{Kind: Fault, Actor: "audit", Detail: map[string]any{
			"what": "the event log could not be written for a while: what happened meanwhile may be missing here", "since": f.since.UTC().Format(time.RFC3339), "reason": fmt.Sprint(f.err),
		}})
	})
}
