package console

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Event is one line of a host's event log: GET /api/v1/events?limit=N. EventQuery has what else can be asked for; the newest are given.
type Event struct {
	Seq    uint64         `json:"seq,omitempty"` // its number in that log.
	Time   time.Time      `json:"time"`
	Host   string         `json:"host"`
	Kind   string         `json:"kind"`
	Guest  string         `json:"guest,omitempty"`
	Term   raftstate.Term `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"`
	Detail map[string]any `json:"detail,omitempty"`
}

// Logged is the event as the log has it, without its hashes.
func (e *Event) Logged() audit.Event {
	return audit.Event{Seq: e.Seq, Time: e.Time, Host: e.Host, Kind: audit.Kind(e.Kind), Guest: e.Guest, Term: uint64(e.Term), Actor: e.Actor, Detail: e.Detail}
}

// Sentence says what happened, for people. Its words may change.
func (e *Event) Sentence() string { return eventtext.Sentence(e.Logged()) }

// EventQuery says which events are wanted: GET /api/v1/events/log. Its zero value is for all.
type EventQuery struct {
	Guest, Actor string
	Kinds        []string  // kind=, once for each
	Since, Until time.Time // in the form of RFC 3339: at or after the one, before the other
	After        uint64    // those with a higher number, for whoever has the others already
	Before       uint64    // those with a lower number
	Limit        int       // the newest, so many at most
	// Wait is how long to wait, a minute at most, where there is none behind After (wait_seconds).
	Wait time.Duration
}

// EventsEnd is the last line of the answer to GET /api/v1/events/log, as {"end":{…}}. An answer without it has broken off.
//
// The lines before it are those of the event log, byte for byte: whoever keeps them can check their hashes. One that was changed there is left out, and
// {"damaged":"…"} says so in its place. {"error":{…}} ends an answer that can't go on.
type EventsEnd struct {
	Events  uint64 `json:"events"`  // in this answer
	Through uint64 `json:"through"` // number of the newest event that was looked at, for the next question's After
	Hash    string `json:"hash"`    // of its line, where that is the last one of the log
	// Warnings are what was asked for and is in no event of this log, nor anywhere else as far as the member knows.
	Warnings []string `json:"warnings,omitempty"`
}

// EventsNotice is a line of that answer that is none of the event log.
type EventsNotice struct {
	End     *EventsEnd `json:"end,omitempty"`
	Damaged string     `json:"damaged,omitempty"`
	Error   *Error     `json:"error,omitempty"`
}

// isEvent tells a line of the event log from an EventsNotice.
func isEvent(line []byte) bool { return bytes.HasPrefix(line, []byte(`{"seq":`)) }

func (q *EventQuery) values() url.Values {
	v := url.Values{}
	set := func(name, text string, given bool) {
		if given {
			v.Add(name, text)
		}
	}
	set("guest", q.Guest, q.Guest != "")
	set("actor", q.Actor, q.Actor != "")
	for _, k := range q.Kinds {
		v.Add("kind", k)
	}
	set("since", q.Since.Format(time.RFC3339Nano), !q.Since.IsZero())
	set("until", q.Until.Format(time.RFC3339Nano), !q.Until.IsZero())
	set("after", strconv.FormatUint(q.After, 10), q.After > 0)
	set("before", strconv.FormatUint(q.Before, 10), q.Before > 0)
	set("limit", strconv.Itoa(q.Limit), q.Limit > 0)
	set("wait_seconds", strconv.Itoa(int(q.Wait/time.Second)), q.Wait >= time.Second)
	return v
}

// Filter is the question as the event log has it, but for numbers.
func (q *EventQuery) Filter() audit.Filter {
	kinds := make([]audit.Kind, len(q.Kinds))
	for i, k := range q.Kinds {
		kinds[i] = audit.Kind(k)
	}
	return audit.Filter{Guest: q.Guest, Actor: q.Actor, Kinds: kinds, Since: q.Since, Until: q.Until}
}

// EventLog hands the lines of the asked host's event log to fn, oldest first; each is good until fn returns. damaged hears of lines that were
// changed there. Where it returns an error, not all events have come.
func (c *Client) EventLog(ctx context.Context, q EventQuery, fn func(line []byte) error, damaged func(what string)) (*EventsEnd, error) {
	resp, err := c.do(ctx, http.MethodGet, "/events/log?"+q.values().Encode(), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, answeredError(resp)
	}
	return readEvents[EventsEnd](resp.Body, fn, damaged)
}

// readEvents reads an answer that consists of lines of event logs, and ends in a T.
func readEvents[T any](answer io.Reader, fn func(line []byte) error, damaged func(what string)) (*T, error) {
	r := bufio.NewReaderSize(answer, 2*audit.MaxLine)
	for n := 0; ; n++ {
		line, err := r.ReadSlice('\n')
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, Errorf(CodeUnavailable, "the daemon's response was interrupted after %d events: %v", n, err)
		}
		if isEvent(line) {
			if err := fn(line); err != nil {
				return nil, err
			}
			continue
		}
		var m struct {
			EventsNotice
			End *T `json:"end"`
		}
		switch err := json.Unmarshal(line, &m); {
		case err != nil:
			return nil, Errorf(CodeFailed, "the daemon's response can't be read: %v", err)
		case m.Error != nil:
			return nil, m.Error
		case m.End != nil:
			return m.End, nil
		case m.Damaged != "":
			damaged(m.Damaged)
		}
	}
}

// answeredError is the error that an answer tells of.
func answeredError(resp *http.Response) error {
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return Errorf(CodeUnknown, "the daemon's response was interrupted: %v", err)
	}
	e := &Error{}
	if err := json.Unmarshal(b, e); err != nil || e.Code == "" {
		return Errorf(CodeFailed, "the daemon returned %s: %.200s", resp.Status, b)
	}
	if n, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil {
		e.RetryAfter = time.Duration(n) * time.Second
	}
	return e
}
