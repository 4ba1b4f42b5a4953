package main

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// historySource hands on the lines of event logs, as console.Client.History does. A question with After takes a while if nothing has happened.
type historySource func(ctx context.Context, q console.HistoryQuery, fn func(line []byte) error, damaged func(string)) (*console.HistoryEnd, error)

// historySource is the logs of all members, or what a file has.
func (p *program) historySource(file string) historySource {
	one := ofOneLog(eventsOfFile(file))
	return func(ctx context.Context, q console.HistoryQuery, fn func([]byte) error, damaged func(string)) (*console.HistoryEnd, error) {
		if file != "" {
			about, err := descriptionOf(file)
			if err != nil {
				return nil, err
			}
			if about != nil {
				return eventsOfExport(file, about)(ctx, q, fn, damaged)
			}
			return one(ctx, q, fn, damaged)
		}
		if len(q.After) > 0 && !throttle.Sleep(ctx, followPause) {
			return nil, ctx.Err()
		}
		return quietly(ctx, func(ctx context.Context, heard func()) (*console.HistoryEnd, error) {
			return p.client().History(ctx, q, func(line []byte) error { heard(); return fn(line) }, damaged)
		})
	}
}

// needsHistory says that a query is none that one log answers.
func needsHistory(q *console.HistoryQuery) bool {
	return q.Member != "" || q.About != "" || q.Order != "" || q.SinceReview
}

// ofOneLog makes a history of one log, which has no name there.
func ofOneLog(source eventSource) historySource {
	return func(ctx context.Context, q console.HistoryQuery, fn func([]byte) error, damaged func(string)) (*console.HistoryEnd, error) {
		asked := console.EventQuery{Guest: q.Guest, Actor: q.Actor, Kinds: q.Kinds, Since: q.Since, Until: q.Until, Limit: q.Limit}
		for _, n := range q.After {
			asked.After, asked.Limit, asked.Wait = max(asked.After, n), 0, followWait
		}
		end, err := source(ctx, asked, fn, damaged)
		if err != nil {
			return nil, err
		}
		if end.Through < asked.After { // the log has begun anew
			end.Through = 0
		}
		return &console.HistoryEnd{Events: end.Events, Selection: q.Selection(), Logs: []console.HistoryLog{{Through: end.Through, Hash: end.Hash}}, Warnings: end.Warnings}, nil
	}
}

// lastLines hands on the last of the lines that it takes, or all if there is no limit.
type lastLines struct {
	limit int
	fn    func([]byte) error
	kept  [][]byte
}

func (l *lastLines) take(line []byte) error {
	if l.limit == 0 {
		return l.fn(line)
	}
	if l.kept = append(l.kept, bytes.Clone(line)); len(l.kept) > l.limit {
		l.kept[0], l.kept = nil, l.kept[1:]
	}
	return nil
}

func (l *lastLines) flush() error {
	for _, line := range l.kept {
		if err := l.fn(line); err != nil {
			return err
		}
	}
	return nil
}

// eventSource hands on the lines of one event log, as console.Client.EventLog does.
type eventSource func(ctx context.Context, q console.EventQuery, fn func(line []byte) error, damaged func(string)) (*console.EventsEnd, error)

// quietMax is how long a daemon may say nothing: it may have to make the index of a large log first.
const quietMax = 2 * time.Minute

// quietly ends a call in which nothing is heard for too long.
func quietly[T any](ctx context.Context, call func(ctx context.Context, heard func()) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := time.AfterFunc(quietMax, cancel)
	defer t.Stop()
	return call(ctx, func() { t.Reset(quietMax) })
}

// eventsOfFile reads a log file, without a daemon. At first it reads and checks all of it, whatever is asked for.
func eventsOfFile(path string) eventSource {
	log := audit.OpenHistory(path)
	return func(ctx context.Context, q console.EventQuery, fn func([]byte) error, damaged func(string)) (*console.EventsEnd, error) {
		if q.Wait > 0 {
			waiting, cancel := context.WithTimeout(ctx, q.Wait)
			defer cancel()
			if _, err := log.Wait(waiting, q.After); err != nil {
				return nil, err
			}
		}
		head, hash, err := log.Head(ctx)
		if err != nil {
			return nil, err
		}
		end := &console.EventsEnd{Through: head, Hash: hash}
		newest := lastLines{limit: q.Limit, fn: fn}
		var broken *audit.Broken
		for line, err := range log.Check(ctx, audit.Query{Filter: q.Filter(), After: q.After}) {
			switch {
			case errors.As(err, &broken):
				damaged(broken.Error())
				continue
			case err != nil:
				return nil, err
			}
			end.Events++
			if err := newest.take(line); err != nil {
				return nil, err
			}
		}
		return end, newest.flush()
	}
}
