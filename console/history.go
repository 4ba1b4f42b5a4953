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

// Places are numbers of events, by the names of their logs. As text they are like a:120,b:88.
type Places map[string]uint64

func (p Places) String() string {
	var all []string
	for _, log := range slices.Sorted(maps.Keys(p)) {
		all = append(all, fmt.Sprintf("%s:%d", log, p[log]))
	}
	return strings.Join(all, ",")
}

// ParsePlaces reads that text. Of an empty one there are none.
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

// HistoryQuery says which events of all members are wanted: GET /api/v1/history. Its zero value is for all.
type HistoryQuery struct {
	Guest, Actor string
	Kinds        []string  // kind=, once for each
	Since, Until time.Time // in the form of RFC 3339: at or after the one, before the other
	Member       string    // those in its log
	About        string    // a topic: orders, refused, data, users, log, exceptions or routine
	Order        string    // the records of the order with this order_id
	// After is for whoever has the others already: HistoryEnd.Through of the answer before. Limit applies only to logs that it does not name.
	After Places
	// Before is for the next page: HistoryEnd.First of the answer before.
	Before      Places
	SinceReview bool // those that the last review has not covered (since_review=1)
	Limit       int  // the newest, so many at most
	Export      bool // they are kept, as the event log is to say (export=1)
}

// Values is the query as a URL has it.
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

// Selection says in words which events of its logs the query leaves; "": all.
func (q *HistoryQuery) Selection() string {
	var said []string
	say := func(is bool, format string, a ...any) {
		if is {
			said = append(said, fmt.Sprintf(format, a...))
		}
	}
	say(q.Guest != "", "of guest %s", q.Guest)
	say(q.Actor != "", "by %s", q.Actor)
	say(len(q.Kinds) > 0, "of kind %s", strings.Join(q.Kinds, " or "))
	say(q.About != "", "about %s", q.About)
	say(q.Order != "", "of operation %s", q.Order)
	say(!q.Since.IsZero(), "since %s", q.Since.Format(time.RFC3339))
	say(!q.Until.IsZero(), "until %s", q.Until.Format(time.RFC3339))
	say(q.SinceReview, "since the last review")
	say(len(q.After) > 0, "after %s", q.After)
	say(len(q.Before) > 0, "before %s", q.Before)
	say(q.Limit > 0, "the newest %d", q.Limit)
	return strings.Join(said, ", ")
}

// HistoryEnd is the last line of the answer to GET /api/v1/history, as {"end":{…}}. The lines before it are as with EventsEnd, but of several logs.
type HistoryEnd struct {
	Events uint64 `json:"events"` // in this answer
	SHA256 string `json:"sha256"` // of their lines
	// Selection says in words which events were asked for; missing: all that the Logs have.
	Selection string       `json:"selection,omitempty"`
	Logs      []HistoryLog `json:"logs"`
	Older     bool         `json:"older,omitempty"`  // the limit has left events out
	Review    *Review      `json:"review,omitempty"` // the last one; missing: there has been none
	Warnings  []string     `json:"warnings,omitempty"`
}

// HistoryLog says what a history has of one log. That which a member writes has the member's name. One that has ended has the name of its
// sealed copy.
type HistoryLog struct {
	Name    string `json:"name"`
	Through uint64 `json:"through"`        // number of the newest event that was looked at
	Hash    string `json:"hash,omitempty"` // of its line, if that is the last one of the log
	First   uint64 `json:"first,omitempty"`
	// Missing says why the events after Through are not in the history; missing: they are.
	Missing string `json:"missing,omitempty"`
	// Copied says that the member was not heard, and that its events are from the asked member's copy.
	Copied bool `json:"copied,omitempty"`
}

// Through says how far each log was read, of which anything was.
func (e *HistoryEnd) Through() Places {
	return e.places(func(l HistoryLog) uint64 { return l.Through })
}

// First says where the history begins in each log: older events are before that.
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

// Gaps say in words which logs the history lacks, wholly or in part.
func (e *HistoryEnd) Gaps() (said []string) {
	for _, l := range e.Logs {
		switch {
		case l.Missing != "" && l.Through == 0:
			said = append(said, fmt.Sprintf("the events of %s are missing: %s", l.Name, l.Missing))
		case l.Copied:
			said = append(said, fmt.Sprintf("the events of %s after number %d are missing: %s. Those before are from a copy", l.Name, l.Through, l.Missing))
		case l.Missing != "":
			said = append(said, fmt.Sprintf("the events of %s after number %d are missing: %s", l.Name, l.Through, l.Missing))
		}
	}
	return said
}

// History hands the events of all members to fn, as EventLog does with those of one.
func (c *Client) History(ctx context.Context, q HistoryQuery, fn func(line []byte) error, damaged func(what string)) (*HistoryEnd, error) {
	resp, err := c.do(ctx, http.MethodGet, "/history?"+q.Values().Encode(), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, answeredError(resp)
	}
	return ReadHistory(resp.Body, fn, damaged)
}

// ReadHistory reads such an answer.
func ReadHistory(answer io.Reader, fn func(line []byte) error, damaged func(what string)) (*HistoryEnd, error) {
	return readEvents[HistoryEnd](answer, fn, damaged)
}

// Review is what somebody has said of the events up to some numbers: that he has read them.
type Review = review.Review

// ReviewRequest records a review: POST /api/v1/reviews.
type ReviewRequest struct {
	// Through is how far the reviewer has read, as HistoryEnd.Through has told him; missing: all that there is now.
	Through Places `json:"through,omitempty"`
	Note    string `json:"note,omitempty"`
	// NextSeconds is when the next review is due, and each after it. 0: as before, at first 30 days; below 0: never.
	NextSeconds int64  `json:"next_seconds,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
	Operator    string `json:"operator,omitempty"`
}

// Reviewed records a review.
func (c *Client) Reviewed(ctx context.Context, r ReviewRequest) (*Review, error) {
	return call[Review](ctx, c, http.MethodPost, "/reviews", r)
}
