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

// historySource passes the lines of event logs to fn, like console.Client.History. A query with After blocks for a
// while if there are no new events.
type historySource func(ctx context.Context, q console.HistoryQuery, fn func(line []byte) error, damaged func(string)) (*console.HistoryEnd, error)

// historySource returns a source that reads file, or the logs of all members if file is empty.
func (p *app) historySource(file string) historySource {
	one := eventsOfFile(file)
	return func(ctx context.Context, q console.HistoryQuery, fn func([]byte) error, damaged func(string)) (*console.HistoryEnd, error) {
		if file != "" {
			about, err := readDescription(file)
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
		return withIdleTimeout(ctx, func(ctx context.Context, touch func()) (*console.HistoryEnd, error) {
			return p.client().History(ctx, q, func(line []byte) error { touch(); return fn(line) }, damaged)
		})
	}
}

// needsHistory reports whether a query cannot be answered from a single log.
func needsHistory(q *console.HistoryQuery) bool {
	return q.Member != "" || q.About != "" || q.Order != "" || q.SinceReview
}

// filterOf returns the part of a query that applies to the lines of a file.
func filterOf(q *console.HistoryQuery) audit.Filter {
	return (&console.EventQuery{Guest: q.Guest, Actor: q.Actor, Kinds: q.Kinds, Since: q.Since, Until: q.Until}).Filter()
}

// lastLines passes the last limit lines that were added to fn, or all of them if limit is 0.
type lastLines struct {
	limit int
	fn    func([]byte) error
	kept  [][]byte
}

func (l *lastLines) add(line []byte) error {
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

// idleTimeout is how long the daemon may send nothing. It may have to index a large log first.
const idleTimeout = 2 * time.Minute

// withIdleTimeout runs call, and cancels it if it does not call touch for idleTimeout.
func withIdleTimeout[T any](ctx context.Context, call func(ctx context.Context, touch func()) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := time.AfterFunc(idleTimeout, cancel)
	defer t.Stop()
	return call(ctx, func() { t.Reset(idleTimeout) })
}

// eventsOfFile reads a log file without a daemon. The first call reads and verifies the whole file, whatever the query.
// The log has no member name in the result.
func eventsOfFile(path string) historySource {
	log := audit.OpenHistory(path)
	return func(ctx context.Context, q console.HistoryQuery, fn func([]byte) error, damaged func(string)) (*console.HistoryEnd, error) {
		var after uint64
		for _, n := range q.After {
			after = max(after, n)
		}
		newest := lastLines{limit: q.Limit, fn: fn}
		if len(q.After) > 0 { // --follow waits for new lines, and gets all of them
			newest.limit = 0
			waiting, cancel := context.WithTimeout(ctx, followWait)
			defer cancel()
			if _, err := log.Wait(waiting, after); err != nil {
				return nil, err
			}
		}
		head, hash, err := log.Head(ctx)
		if err != nil {
			return nil, err
		}
		if head < after { // the log was replaced
			head = 0
		}
		end := &console.HistoryEnd{Selection: q.Selection(), Logs: []console.HistoryLog{{Through: head, Hash: hash}}}
		var broken *audit.Broken
		for line, err := range log.Check(ctx, audit.Query{Filter: filterOf(&q), After: after}) {
			switch {
			case errors.As(err, &broken):
				damaged(broken.Error())
				continue
			case err != nil:
				return nil, err
			}
			end.Events++
			if err := newest.add(line); err != nil {
				return nil, err
			}
		}
		return end, newest.flush()
	}
}
