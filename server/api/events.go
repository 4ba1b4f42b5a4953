package api

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

const (
	defaultEvents = 100
	maxEvents     = 10000
	// maxEventsWait limits how long a request waits for new events.
	maxEventsWait = time.Minute
)

// line encodes a notice as one line of a response.
func line(n console.EventsNotice) []byte {
	b, _ := json.Marshal(n) // can't fail: only strings and numbers
	return append(b, '\n')
}

// lines is a streamed response that may not fit in memory. Each line is valid until the next one.
type lines iter.Seq[[]byte]

func (l lines) send(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := bufio.NewWriterSize(deadlineWriter{w, r}, 32<<10)
	for line := range l {
		if _, err := out.Write(line); err != nil {
			return
		}
	}
	_ = out.Flush()
}

// deadlineWriter sets a new deadline for each write to a remote client.
type deadlineWriter struct {
	http.ResponseWriter
	r *http.Request
}

func (t deadlineWriter) Write(p []byte) (int, error) {
	if isRemote(t.r) {
		_ = http.NewResponseController(t.ResponseWriter).SetWriteDeadline(time.Now().Add(writeTimeout))
	}
	return t.ResponseWriter.Write(p)
}

// eventQuery parses the query parameters.
func eventQuery(v url.Values) (q console.EventQuery, err error) {
	number := func(name string, limit uint64) (n uint64) {
		if t := v.Get(name); t != "" && err == nil {
			if n, err = strconv.ParseUint(t, 10, 64); err != nil || n < 1 || n > limit {
				err = console.Errorf(console.CodeInvalid, "%s %q: between 1 and %d", name, t, limit)
			}
		}
		return n
	}
	timeParam := func(name string) (at time.Time) {
		if t := v.Get(name); t != "" && err == nil {
			if at, err = time.Parse(time.RFC3339, t); err != nil {
				err = console.Errorf(console.CodeInvalid, "%s %q: specify a time like 2026-01-31T09:00:00Z", name, t)
			}
		}
		return at
	}
	q = console.EventQuery{
		Guest: v.Get("guest"), Actor: v.Get("actor"), Kinds: v["kind"], Since: timeParam("since"), Until: timeParam("until"),
		After: number("after", 1<<63), Before: number("before", 1<<63), Limit: int(number("limit", 1<<31)),
		Wait: time.Duration(number("wait_seconds", uint64(maxEventsWait/time.Second))) * time.Second,
	}
	return q, err
}

// auditQuery converts the query for the event log.
func auditQuery(q *console.EventQuery) audit.Query {
	return audit.Query{Filter: q.Filter(), After: q.After, Before: q.Before, Newest: q.Limit}
}

func (s *Server) events(r *http.Request) (any, error) {
	q, err := eventQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	if q.Limit == 0 {
		q.Limit = defaultEvents
	}
	if q.Limit > maxEvents {
		return nil, console.Errorf(console.CodeInvalid, "limit %d: between 1 and %d; /api/v1/events/log gives all", q.Limit, maxEvents)
	}
	warnings, err := s.queryWarnings(r.Context(), &q)
	if err != nil {
		return nil, err
	}
	found, err := newest(s.d.Events().Events(r.Context(), auditQuery(&q)), q.Limit)
	s.recordLogUse(r, &console.HistoryQuery{Guest: q.Guest})
	return withWarnings{found, warnings}, err
}

// newest returns the last limit events. An altered line appears as an event of kind "damaged" without a number, with
// the time of the preceding event, or else of the following one.
func newest(events iter.Seq2[audit.Event, error], limit int) ([]console.Event, error) {
	all := []console.Event{}
	for e, err := range events {
		one := console.Event{Seq: e.Seq, Time: e.Time, Host: e.Host, Kind: string(e.Kind), Guest: e.Guest, Term: raftstate.Term(e.Term), Actor: e.Actor, Detail: e.Detail}
		if broken := (*audit.Broken)(nil); errors.As(err, &broken) {
			one = console.Event{Kind: damagedKind, Detail: map[string]any{"reason": broken.Error()}}
			if len(all) > 0 {
				one.Time, one.Host = all[len(all)-1].Time, all[len(all)-1].Host
			}
		} else if err != nil {
			return nil, fmt.Errorf("read the event log: %w", err)
		}
		for i := len(all) - 1; i >= 0 && all[i].Time.IsZero(); i-- {
			all[i].Time, all[i].Host = one.Time, one.Host
		}
		if all = append(all, one); len(all) > limit {
			all = all[1:]
		}
	}
	return all, nil
}

// eventLog streams all matching events.
func (s *Server) eventLog(r *http.Request) (any, error) {
	q, err := eventQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	warnings, err := s.queryWarnings(r.Context(), &q)
	if err != nil {
		return nil, err
	}
	log := s.d.Events()
	if q.Wait > 0 {
		ctx, cancel := context.WithTimeout(r.Context(), q.Wait)
		defer cancel()
		if _, err := log.Wait(ctx, q.After); err != nil {
			return nil, err
		}
	}
	head, hash, err := log.Head(r.Context())
	if err != nil {
		return nil, err
	}
	s.recordLogUse(r, &console.HistoryQuery{Guest: q.Guest})
	wanted := auditQuery(&q)
	if wanted.Before == 0 || wanted.Before > head {
		wanted.Before = head + 1
	} else {
		head, hash = wanted.Before-1, ""
	}
	return lines(func(yield func([]byte) bool) {
		end := console.EventsEnd{Through: head, Hash: hash, Warnings: warnings}
		for text, err := range log.Lines(r.Context(), wanted) {
			var broken *audit.Broken
			switch {
			case errors.As(err, &broken):
				text = line(console.EventsNotice{Damaged: broken.Error()})
			case err != nil:
				yield(line(console.EventsNotice{Error: explain(err)}))
				return
			default:
				end.Events++
			}
			if !yield(text) {
				return
			}
		}
		yield(line(console.EventsNotice{End: &end}))
	}), nil
}
