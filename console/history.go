package console

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/events/review"
)

// Places maps log names to event sequence numbers. Its text form is like a:120,b:88.
type Places map[string]uint64

func (p Places) String() string {
	var all []string
	for _, log := range slices.Sorted(maps.Keys(p)) {
		all = append(all, fmt.Sprintf("%s:%d", log, p[log]))
	}
	return strings.Join(all, ",")
}

// ParsePlaces parses the text form of Places. Empty text gives an empty map.
func ParsePlaces(text string) (Places, error) {
	p := Places{}
	for place := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		log, digits, _ := strings.Cut(place, ":")
		n, err := strconv.ParseUint(digits, 10, 63)
		if _, twice := p[log]; err != nil || log == "" || twice {
			return nil, Errorf(CodeInvalid, "%q: specify each log once with an event number, like a:120,b:88", text)
		}
		p[log] = n
	}
	return p, nil
}

// HistoryQuery selects events from the logs of all members: GET /api/v1/history. The zero value selects all.
type HistoryQuery struct {
	Guest, Actor string
	Kinds        []string  // kind=, repeated
	Since, Until time.Time // RFC 3339; Since is inclusive, Until exclusive
	Member       string    // only this member's log
	About        string    // a topic: orders, refused, data, users, log, exceptions or routine
	Order        string    // only records with this order_id
	// After selects newer events: pass HistoryEnd.Through of the previous response. Limit applies only to logs that it
	// does not name.
	After Places
	// Before selects the next page: pass HistoryEnd.First of the previous response.
	Before      Places
	SinceReview bool // only events not covered by the last review (since_review=1)
	Limit       int  // at most this many of the newest
	Export      bool // record the query as an export in the event log (export=1)
}

// Values returns the query as URL parameters.
func (q *HistoryQuery) Values() url.Values {
	v := (&EventQuery{Guest: q.Guest, Actor: q.Actor, Kinds: q.Kinds, Since: q.Since, Until: q.Until, Limit: q.Limit}).values()
	is := map[bool]string{true: "1"}
	for name, text := range map[string]string{
		"member": q.Member, "about": q.About, "order": q.Order, "after": q.After.String(), "before": q.Before.String(), "since_review": is[q.SinceReview], "export": is[q.Export],
	} {
		if text != "" {
			v.Set(name, text)
		}
	}
	return v
}

// Selection describes the query's filters in words. It returns "" if there are none.
func (q *HistoryQuery) Selection() string {
	var parts []string
	add := func(is bool, format string, a ...any) {
		if is {
			parts = append(parts, fmt.Sprintf(format, a...))
		}
	}
	add(q.Guest != "", "of guest %s", q.Guest)
	add(q.Actor != "", "by %s", q.Actor)
	add(len(q.Kinds) > 0, "of kind %s", strings.Join(q.Kinds, " or "))
	add(q.About != "", "about %s", q.About)
	add(q.Order != "", "of operation %s", q.Order)
	add(!q.Since.IsZero(), "since %s", q.Since.Format(time.RFC3339))
	add(!q.Until.IsZero(), "until %s", q.Until.Format(time.RFC3339))
	add(q.SinceReview, "since the last review")
	add(len(q.After) > 0, "after %s", q.After)
	add(len(q.Before) > 0, "before %s", q.Before)
	add(q.Limit > 0, "the newest %d", q.Limit)
	return strings.Join(parts, ", ")
}

// HistoryEnd is the last line of the response to GET /api/v1/history, as {"end":{…}}. The preceding lines are as for
// EventsEnd, but come from several logs.
type HistoryEnd struct {
	Events uint64 `json:"events"` // in this response
	SHA256 string `json:"sha256"` // of their lines
	// Selection describes the query's filters; empty if all events of Logs were selected.
	Selection string       `json:"selection,omitempty"`
	Logs      []HistoryLog `json:"logs"`
	Older     bool         `json:"older,omitempty"`  // the limit cut off older events
	Review    *Review      `json:"review,omitempty"` // the latest; nil if there is none
	Warnings  []string     `json:"warnings,omitempty"`
}

// HistoryLog describes the part of one log that a history covers. An active log is named after its member, a closed one
// after its sealed copy.
type HistoryLog struct {
	Name    string `json:"name"`
	Through uint64 `json:"through"`        // number of the newest event examined
	Hash    string `json:"hash,omitempty"` // of its line, if that is the last one of the log
	First   uint64 `json:"first,omitempty"`
	// Missing is the reason why events after Through are absent; empty if none are.
	Missing string `json:"missing,omitempty"`
	// Copied is true if the member was unreachable and its events come from the receiving member's copy.
	Copied bool `json:"copied,omitempty"`
}

// Through returns how far each log was read. It omits logs that could not be read at all.
func (e *HistoryEnd) Through() Places {
	return e.places(func(l HistoryLog) uint64 { return l.Through })
}

// First returns the first event of the history in each log.
func (e *HistoryEnd) First() Places {
	return e.places(func(l HistoryLog) uint64 { return l.First })
}

func (e *HistoryEnd) places(of func(HistoryLog) uint64) Places {
	p := Places{}
	for _, l := range e.Logs {
		if l.Missing == "" || l.Through > 0 {
			p[l.Name] = of(l)
		}
	}
	return p
}

// Gaps describes the logs that are wholly or partly missing from the history.
func (e *HistoryEnd) Gaps() (parts []string) {
	for _, l := range e.Logs {
		switch {
		case l.Missing != "" && l.Through == 0:
			parts = append(parts, fmt.Sprintf("the events of %s are missing: %s", l.Name, l.Missing))
		case l.Copied:
			parts = append(parts, fmt.Sprintf("the events of %s after number %d are missing: %s. Those before are from a copy", l.Name, l.Through, l.Missing))
		case l.Missing != "":
			parts = append(parts, fmt.Sprintf("the events of %s after number %d are missing: %s", l.Name, l.Through, l.Missing))
		}
	}
	return parts
}

// History is like EventLog for the events of all members.
func (c *Client) History(ctx context.Context, q HistoryQuery, fn func(line []byte) error, damaged func(what string)) (*HistoryEnd, error) {
	resp, err := c.do(ctx, http.MethodGet, "/history?"+q.Values().Encode(), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, responseError(resp)
	}
	return ReadHistory(resp.Body, fn, damaged)
}

// ReadHistory reads a response to GET /api/v1/history.
func ReadHistory(answer io.Reader, fn func(line []byte) error, damaged func(what string)) (*HistoryEnd, error) {
	return readEvents[HistoryEnd](answer, fn, damaged)
}

// Review records that a user has read the events up to given sequence numbers.
type Review = review.Review

// ReviewRequest records a review: POST /api/v1/reviews.
type ReviewRequest struct {
	// Through is how far the reviewer has read, from HistoryEnd.Through. If empty, it covers all current events.
	Through Places `json:"through,omitempty"`
	Note    string `json:"note,omitempty"`
	// NextSeconds is the interval between reviews from now on. 0 keeps the current one, initially 30 days; negative
	// means never.
	NextSeconds int64  `json:"next_seconds,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
	Operator    string `json:"operator,omitempty"`
}

// Reviewed records a review.
func (c *Client) Reviewed(ctx context.Context, r ReviewRequest) (*Review, error) {
	return call[Review](ctx, c, http.MethodPost, "/reviews", r)
}
