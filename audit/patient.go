package audit

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// errInvalidEvent means that this event cannot be written, although the log is writable.
var errInvalidEvent = errors.New("invalid event")

// failure records why and since when the log is unwritable.
type failure struct {
	err   error
	since time.Time
}

// OpenPatient is OpenLimited for a daemon, which must keep running without its event log because guests must not depend
// on it. If the log cannot be opened, Unwritable returns the reason, and each use retries.
func OpenPatient(path, host string, limits Limits) *Log {
	l := newLog(path, host, limits)
	l.recordResult(context.Background(), l.reopen(context.Background()))
	return l
}

func (l *Log) reopen(ctx context.Context) error {
	f, err := openFile(l.path)
	if err != nil {
		return withRemedy(err)
	}
	return l.begin(ctx, f)
}

// recordResult records whether the log could be written.
func (l *Log) recordResult(ctx context.Context, err error) {
	switch {
	case err == nil && !l.wrote: // nothing was written, so this proves nothing
	case err == nil:
		l.failure.Store(nil)
	case errors.Is(err, errInvalidEvent), ctx.Err() != nil:
	case l.failure.Load() != nil:
		l.failure.Store(&failure{err, l.failure.Load().since})
	default:
		l.failure.Store(&failure{err, l.now()})
	}
}

// Unwritable returns why the log cannot be written, or nil if the last write succeeded or none was attempted.
func (l *Log) Unwritable() error {
	if f := l.failure.Load(); f != nil {
		return f.err
	}
	return nil
}

// Check detects whether the file was moved or replaced, and then continues with a log-break event. If the last write
// failed, it tries to write an event about that failure.
func (l *Log) Check(ctx context.Context) error {
	return l.exclusive(ctx, func() error {
		f := l.failure.Load()
		if f == nil {
			return nil
		}
		return l.write(Event{Kind: Fault, Actor: "audit", Detail: map[string]any{
			"what": "the event log could not be written for a while: what happened meanwhile may be missing here", "since": f.since.UTC().Format(time.RFC3339), "reason": fmt.Sprint(f.err),
		}})
	})
}
