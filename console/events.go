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

// Event is one line of a host's event log. GET /api/v1/events?limit=N returns the newest. EventQuery lists the other
// filters.
type Event struct {
	Seq    uint64         `json:"seq,omitempty"` // sequence number in that log
	Time   time.Time      `json:"time"`
	Host   string         `json:"host"`
	Kind   string         `json:"kind"`
	Guest  string         `json:"guest,omitempty"`
	Term   raftstate.Term `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"`
	Detail map[string]any `json:"detail,omitempty"`
}

// Logged converts the event to its audit form, without hashes.
func (e *Event) Logged() audit.Event {
	return audit.Event{Seq: e.Seq, Time: e.Time, Host: e.Host, Kind: audit.Kind(e.Kind), Guest: e.Guest, Term: uint64(e.Term), Actor: e.Actor, Detail: e.Detail}
}

// Sentence returns a readable description of the event. The wording may change.
func (e *Event) Sentence() string { return eventtext.Sentence(e.Logged()) }

// EventQuery selects events: GET /api/v1/events/log. The zero value selects all.
type EventQuery struct {
	Guest, Actor string
	Kinds        []string  // kind=, repeated
	Since, Until time.Time // RFC 3339; Since is inclusive, Until exclusive
	After        uint64    // only higher sequence numbers
	Before       uint64    // only lower sequence numbers
	Limit        int       // at most this many of the newest
	// Wait is how long to wait, up to a minute, if there is no event after After (wait_seconds).
	Wait time.Duration
}

// EventsEnd is the last line of the response to GET /api/v1/events/log, as {"end":{…}}. A response without it is
// truncated.
//
// The preceding lines are byte-for-byte those of the event log, so their hashes can be verified. A line that was
// altered in the log is replaced by {"damaged":"…"}. {"error":{…}} ends a response that can't continue.
type EventsEnd struct {
	Events uint64 `json:"events"` // in this response
	// Through is the number of the newest event examined. Pass it as After in the next query.
	Through uint64 `json:"through"`
	Hash    string `json:"hash"` // of that event's line, if it is the last in the log
	// Warnings name query values that occur in no event of this log and are otherwise unknown to the member.
	Warnings []string `json:"warnings,omitempty"`
}

// EventsNotice is a line of that response that is not an event.
type EventsNotice struct {
	End     *EventsEnd `json:"end,omitempty"`
	Damaged string     `json:"damaged,omitempty"`
	Error   *Error     `json:"error,omitempty"`
}

// isEvent reports whether line is an event rather than an EventsNotice.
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

// Filter converts the query to an audit filter, without the sequence numbers and the limit.
func (q *EventQuery) Filter() audit.Filter {
	kinds := make([]audit.Kind, len(q.Kinds))
	for i, k := range q.Kinds {
		kinds[i] = audit.Kind(k)
	}
	return audit.Filter{Guest: q.Guest, Actor: q.Actor, Kinds: kinds, Since: q.Since, Until: q.Until}
}

// EventLog calls fn with each line of the connected host's event log, oldest first. A line is valid only until fn
// returns. damaged is called for lines that were altered in the log. After an error, the events received are
// incomplete.
func (c *Client) EventLog(ctx context.Context, q EventQuery, fn func(line []byte) error, damaged func(what string)) (*EventsEnd, error) {
	resp, err := c.do(ctx, http.MethodGet, "/events/log?"+q.values().Encode(), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, responseError(resp)
	}
	return readEvents[EventsEnd](resp.Body, fn, damaged)
}

// readEvents reads a response that consists of event log lines and ends with a T.
func readEvents[T any](body io.Reader, fn func(line []byte) error, damaged func(what string)) (*T, error) {
	r := bufio.NewReaderSize(body, 2*audit.MaxLine)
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

// responseError decodes the error in a response.
func responseError(resp *http.Response) error {
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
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
