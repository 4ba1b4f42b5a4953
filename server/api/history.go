package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// historyQuery parses the query parameters.
func historyQuery(v url.Values) (q console.HistoryQuery, err error) {
	after, before := v.Get("after"), v.Get("before")
	v.Del("after")
	v.Del("before")
	one, err := eventQuery(v)
	if err != nil {
		return q, err
	}
	q = console.HistoryQuery{
		Guest: one.Guest, Actor: one.Actor, Kinds: one.Kinds, Since: one.Since, Until: one.Until, Limit: one.Limit,
		Member: v.Get("member"), About: v.Get("about"), Order: v.Get("order"), SinceReview: v.Get("since_review") == "1", Export: v.Get("export") == "1",
	}
	if _, known := eventtext.TopicNamed(q.About); !known && q.About != "" {
		var names []string
		for _, t := range eventtext.Topics() {
			names = append(names, t.Name)
		}
		return q, console.Errorf(console.CodeInvalid, "about %q: the topics are %s", q.About, strings.Join(names, ", "))
	}
	if q.SinceReview && after != "" {
		return q, console.Errorf(console.CodeInvalid, "since_review and after can't be combined")
	}
	if q.After, err = console.ParsePlaces(after); err == nil {
		q.Before, err = console.ParsePlaces(before)
	}
	return q, err
}

// toHistoryQuery converts the query for the members' logs.
func toHistoryQuery(q *console.HistoryQuery, last *review.Review) history.Query {
	f := (&console.EventQuery{Kinds: q.Kinds}).Filter()
	wanted := history.Query{
		Selection: history.Selection{Guest: q.Guest, Actor: q.Actor, Kinds: f.Kinds, Since: q.Since, Until: q.Until, Topic: q.About, Order: q.Order},
		Member:    q.Member, After: q.After, Before: q.Before, Newest: q.Limit,
	}
	if q.SinceReview && last != nil {
		wanted.Reviewed = last.Through
	}
	return wanted
}

func (s *Server) lastReview() *review.Review {
	return review.Of(s.d.Node().Document(review.Kind, review.Name))
}

// history streams the matching events of all members.
func (s *Server) history(r *http.Request) (any, error) {
	q, err := historyQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	end := console.HistoryEnd{Selection: q.Selection(), Review: s.lastReview()}
	var unknown []string // to this member; reported only if no member has a matching event
	if len(q.After) == 0 {
		if end.Warnings, err = s.queryWarnings(r.Context(), &console.EventQuery{Kinds: q.Kinds}); err == nil {
			unknown, err = s.queryWarnings(r.Context(), &console.EventQuery{Guest: q.Guest, Actor: q.Actor})
		}
		if err != nil {
			return nil, err
		}
		end.Warnings = append(end.Warnings, s.d.History().Caveats()...)
	}
	all, err := s.d.History().Open(r.Context(), toHistoryQuery(&q, end.Review))
	if err != nil {
		return nil, err
	}
	s.recordLogUse(r, &q)
	return lines(func(yield func([]byte) bool) {
		sum := sha256.New()
		whole := all.Each(r.Context(), func(text []byte) bool {
			end.Events++
			sum.Write(text)
			return yield(text)
		}, func(what string) bool { return yield(line(console.EventsNotice{Damaged: what})) })
		if !whole {
			return
		}
		if end.SHA256 = hex.EncodeToString(sum.Sum(nil)); end.Events == 0 {
			end.Warnings = append(end.Warnings, unknown...)
		}
		read := all.End()
		end.Older = read.Older
		for _, l := range read.Logs {
			end.Logs = append(end.Logs, console.HistoryLog(l))
		}
		b, _ := json.Marshal(map[string]any{"end": end}) // can't fail: only strings and numbers
		yield(append(b, '\n'))
	}), nil
}

// recordLogUse logs that the caller reads or exports events. It is called once the response's range is fixed, so that
// the response does not include this record.
func (s *Server) recordLogUse(r *http.Request, q *console.HistoryQuery) {
	detail := map[string]any{"what": "read"}
	set := func(key, text string) {
		if text != "" {
			detail[key] = textfmt.Short(text, reasonBytes)
		}
	}
	if set("of_guest", q.Guest); !q.Export { // one record covers an hour of reading, whatever the other filters
		s.auditor.recordRead(r, audit.LogUsed, "", detail)
		return
	}
	set("of_member", q.Member)
	set("selection", q.Selection())
	detail["what"] = "export"
	s.auditor.record(r, audit.LogUsed, "", detail)
}

var RecordReview = declare(Declaration{
	Name: "review", Route: "POST /api/v1/reviews", Summary: "Record a review of the event log",
	Roles: overseers, Level: 2,
	Audit: logged("record", "recorded", "a review of the events", 0),
}, func(c *call, q *console.ReviewRequest, next *console.Review) (action, error) {
	old := c.d.Node().Document(review.Kind, review.Name)
	through, err := c.d.History().Lines(c.ctx, q.Through)
	if err != nil {
		return nil, err
	}
	last := review.Of(old)
	*next, err = last.Next(operations.Name(q.Operator), q.Note, time.Now(), q.NextSeconds, through)
	return func() error {
		places := console.Places{}
		for log, l := range through {
			places[log] = l.Seq
		}
		detail := map[string]any{"through": places.String(), "note": q.Note, "every_seconds": next.EverySeconds}
		if last != nil {
			detail["before"] = last.EverySeconds
		}
		if err := c.record("", detail); err != nil {
			return err
		}
		if err := c.d.Node().Post(c.ctx, old, next, next.By); err != nil {
			return err
		}
		c.auditor.record(c.r, audit.LogUsed, "", map[string]any{"what": "review", "through": places.String(), "note": q.Note})
		return nil
	}, invalid(err)
})
