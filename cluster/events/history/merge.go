package history

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
)

const (
	// maxClockSkew is the time difference up to which a guest's events are ordered by term instead of by time.
	maxClockSkew = 30 * time.Second
	// maxReportedDamages bounds the modified lines that one result reports.
	maxReportedDamages = 10000
)

// stream is one log, read page by page.
type stream struct {
	Log
	member string // whose log it is
	ask    pager
	copy   *audit.History // fallback if the member does not respond; may be nil
	q      pageRequest
	page   page

	line    []byte // the next line, or nil
	event   audit.Event
	damaged []string // not reported yet
	foreign bool     // a line that names another member was already reported
}

func (s *stream) begin(ctx context.Context) {
	var err error
	if s.page, err = s.ask(ctx, s.q); err != nil {
		s.Missing = err.Error()
		if s.copy != nil {
			s.q.lags = true
			s.ask = func(ctx context.Context, q pageRequest) (page, error) { return read(ctx, s.copy, q) }
			s.page, err = s.ask(ctx, s.q)
			s.Copied, s.page.Hash = err == nil, ""
		}
	}
	if err != nil {
		s.page = page{}
		return
	}
	s.Through, s.Hash, s.First = s.page.Through, s.page.Hash, s.page.Through+1
	s.q.After, s.q.AfterHash, s.q.Before, s.q.Newest = 0, "", s.Through+1, 0
	s.damaged = s.page.Damaged
	s.advance(ctx)
}

// advance moves to the next line. Another member's page is validated as untrusted input.
func (s *stream) advance(ctx context.Context) {
	s.line = nil
	if len(s.page.Lines) == 0 && s.page.More {
		var err error
		if s.page, err = s.ask(ctx, s.q); err != nil {
			s.abort(err.Error())
			return
		}
		s.damaged = append(s.damaged, s.page.Damaged...)
	}
	if len(s.page.Lines) == 0 {
		return
	}
	line := s.page.Lines[0]
	e, err := audit.ParseLine(line)
	switch {
	case err != nil:
		s.abort(fmt.Sprintf("it has sent a line that %v", err))
		return
	case e.Seq <= s.q.After || e.Seq > s.Through:
		s.abort(fmt.Sprintf("it has sent event %d after event %d", e.Seq, s.q.After))
		return
	case e.Host != s.member && !s.foreign:
		s.foreign = true
		s.damaged = append(s.damaged, fmt.Sprintf("event %d claims to be from %q", e.Seq, e.Host))
	}
	s.line, s.event, s.page.Lines, s.q.After = line, e, s.page.Lines[1:], e.Seq
}

func (s *stream) abort(why string) {
	s.page, s.Through, s.Hash, s.Missing = page{}, s.q.After, "", why
}

// precedes reports whether a comes before b. Events are ordered by time, except that those of one guest within
// maxClockSkew are ordered by term.
func precedes(a, b *audit.Event) bool {
	if a.Guest == b.Guest && a.Term != b.Term && a.Term != 0 && b.Term != 0 && a.Time.Sub(b.Time).Abs() < maxClockSkew {
		return a.Term < b.Term
	}
	return a.Time.Before(b.Time)
}

// Reader reads the merged result of a query.
type Reader struct {
	streams  []*stream
	skip     int // oldest lines to drop because they exceed Query.Newest
	older    bool
	reported map[string]bool // modified lines; two pages may report the same one
}

// Each calls line for each line, oldest first, and damaged for each modified line, which is omitted. It stops when
// either returns false.
func (r *Reader) Each(ctx context.Context, line func([]byte) bool, damaged func(string) bool) bool {
	for ctx.Err() == nil {
		var next *stream
		for _, s := range r.streams {
			if !r.reportDamage(s, damaged) {
				return false
			}
			if s.line != nil && (next == nil || precedes(&s.event, &next.event)) {
				next = s
			}
		}
		switch {
		case next == nil:
			return true
		case r.skip > 0:
			r.skip--
		case r.repeats(next):
			next.First = min(next.First, next.event.Seq)
		case !line(next.line):
			return false
		default:
			next.First = min(next.First, next.event.Seq)
		}
		next.advance(ctx)
	}
	return false
}

// repeats reports whether another log of the same member is about to yield the same line. That happens while a new log
// is not copied yet, and after missing lines were restored.
func (r *Reader) repeats(s *stream) bool {
	return slices.ContainsFunc(r.streams, func(o *stream) bool { return o != s && o.member == s.member && bytes.Equal(o.line, s.line) })
}

func (r *Reader) reportDamage(s *stream, damaged func(string) bool) bool {
	for _, what := range s.damaged {
		if what = fmt.Sprintf("the log of %s: %s", s.Name, what); !r.reported[what] && len(r.reported) < maxReportedDamages {
			if r.reported[what] = true; !damaged(what) {
				return false
			}
		}
	}
	s.damaged = nil
	return true
}

// End returns the summary for each log. Call it after Each has finished.
func (r *Reader) End() End {
	end := End{Older: r.older}
	for _, s := range r.streams {
		end.Logs = append(end.Logs, s.Log)
	}
	return end
}
