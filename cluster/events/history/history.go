// Package history makes one history of the event logs of all members, when somebody asks for it. There is no common log: that would need a
// majority before each record, and a takeover must not wait.
//
// A member that is away, and a log that no member writes any more, are read from this member's copies.
//
// Invariants. The lines are those of the logs, byte for byte, and those of one log keep their order, whatever its clock did. Nothing is left out
// in silence: of each log the answer says how far it was read, or why it was not. Memory does not grow with the logs.
package history

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Call is the name of the question for a page of a member's event log.
const Call = "events"

const (
	// askTime is how long a member may take for a page. It may have to make the index of its log first.
	askTime = 30 * time.Second
	// doubts is how often in that time the asker looks whether the member is still there: people ask for events right after a host is lost.
	doubts = 15
)

// Member is another one.
type Member struct {
	Name   string
	Alive  bool // as far as gossip knows. Whoever asks one that is not waits, and hears nothing
	Silent bool // it has not answered other questions lately
}

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Self   string
	Own    *audit.History
	Others func() []Member
	Ask    func(ctx context.Context, member, call string, in, out any) error
	Copies func() []Copy
	// Caveats explains why Copies may be incomplete. It may be nil.
	Caveats func() []string
}

// History reads the event logs of all members.
type History struct {
	p Deps

	mu     sync.Mutex
	copies map[string]*audit.History // by path
	shared map[[2]string]overlap     // by the names of two copies
}

// New makes a History.
func New(p Deps) *History {
	return &History{p: p, copies: map[string]*audit.History{}, shared: map[[2]string]overlap{}}
}

// Answer tells another member a page of this one's log.
func (h *History) Answer(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q question
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	q.Newest = min(q.Newest, NewestMax)
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	return read(ctx, h.p.Own, q)
}

// NewestMax bounds Query.Newest.
const NewestMax = 1 << 31

// Query asks for a history.
type Query struct {
	Selection
	Member string // only its log; "": all
	// After is where the asker has got to in each log. Newest does not apply to a log that it names.
	After map[string]uint64
	// Reviewed has for each log the last line that is not wanted.
	Reviewed map[string]review.Line
	Before   map[string]uint64 // for each log, the first line that is not wanted any more
	Newest   int               // at most so many, the newest; 0: all
	// Patience is how long a member may take for a page before its copy is read; 0: askTime.
	Patience time.Duration
}

// Log says what a history has of one log.
type Log struct {
	Name string
	// Through is the newest line that was looked at, and Hash its hash if that is the end of the log.
	Through uint64
	Hash    string
	// First is the oldest line in the history, or else Through + 1: what comes before it is on the next page.
	First uint64
	// Missing says why the history lacks all of the log, or what follows Through; "": it does not.
	Missing string
	// Copied says that the member was not heard, and that its events are from this one's copy.
	Copied bool
}

// End is what there is to say after the last line of a history.
type End struct {
	Logs  []Log
	Older bool // Newest has left events out
}

// Open asks all logs for their first pages. Its error says that the query can't be answered at all.
func (h *History) Open(ctx context.Context, q Query) (*Reader, error) {
	if _, err := q.sieve(); err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	r := &Reader{told: map[string]bool{}, streams: h.streams(ctx, q.Member, cmp.Or(q.Patience, askTime))}
	if len(r.streams) == 0 {
		return nil, errdefs.NoMember(q.Member)
	}
	var wg sync.WaitGroup
	for _, s := range r.streams {
		reviewed := cmp.Or(q.Reviewed[s.Name], q.Reviewed[s.member]) // a log may have ended since
		s.q = question{Selection: q.Selection, After: reviewed.Seq, AfterHash: reviewed.Hash, Before: q.Before[s.Name], Newest: q.Newest}
		if after, goesOn := q.After[s.Name]; goesOn {
			s.q.After, s.q.AfterHash, s.q.Newest = after, "", 0
		}
		wg.Go(func() { s.begin(ctx) })
	}
	wg.Wait()
	if q.Newest > 0 && len(q.After) == 0 {
		for _, s := range r.streams {
			r.skip += s.page.Count
			r.older = r.older || s.page.Older
		}
		r.skip = max(0, r.skip-q.Newest)
		r.older = r.older || r.skip > 0
	}
	if !slices.ContainsFunc(r.streams, func(s *stream) bool { return s.Missing == "" || s.Copied }) {
		return nil, fmt.Errorf("%w: the events of %s are missing: %s", errdefs.ErrUnreachable, r.streams[0].Name, r.streams[0].Missing)
	}
	return r, ctx.Err()
}

// streams are those of all logs of a member, or of all members, by name.
func (h *History) streams(ctx context.Context, member string, patience time.Duration) []*stream {
	all := []*stream{{Log: Log{Name: h.p.Self}, member: h.p.Self, ask: func(ctx context.Context, q question) (page, error) { return read(ctx, h.p.Own, q) }}}
	for _, m := range h.p.Others() {
		all = append(all, &stream{Log: Log{Name: m.Name}, member: m.Name, ask: func(ctx context.Context, q question) (page, error) { return h.ask(ctx, m, q, patience) }})
	}
	copies := h.p.Copies()
	if member != "" {
		all = slices.DeleteFunc(all, func(s *stream) bool { return s.member != member })
		copies = slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool { return c.Member != member })
	}
	all = h.addCopies(ctx, all, copies)
	slices.SortFunc(all, func(a, b *stream) int { return strings.Compare(a.Name, b.Name) })
	return all
}

var errAway = errors.New("it is not responding")

func (h *History) ask(ctx context.Context, m Member, q question, patience time.Duration) (p page, err error) {
	if !m.Alive {
		return p, errAway
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	go func() {
		defer cancel()
		for throttle.Sleep(ctx, patience/doubts) {
			if !slices.ContainsFunc(h.p.Others(), func(now Member) bool { return now.Name == m.Name && now.Alive && !now.Silent }) {
				return
			}
		}
	}()
	switch err := h.p.Ask(ctx, m.Name, Call, q, &p); {
	case errors.Is(err, context.Canceled), errors.Is(err, rpc.ErrNotSent):
		return p, errAway
	case errors.Is(err, context.DeadlineExceeded):
		return p, fmt.Errorf("it did not respond within %v", patience)
	case err != nil:
		return p, fmt.Errorf("%w (%w)", errAway, err)
	}
	return p, nil
}

// Lines finds the lines that a reviewer has come to, by their numbers. Without any they are the newest ones of all logs that can be read.
func (h *History) Lines(ctx context.Context, numbers map[string]uint64) (map[string]review.Line, error) {
	streams, found := h.streams(ctx, "", askTime), map[string]review.Line{}
	for name := range numbers {
		if !slices.ContainsFunc(streams, func(s *stream) bool { return s.Name == name }) {
			return nil, errdefs.NoMember(name)
		}
	}
	for _, s := range streams {
		n, named := numbers[s.Name]
		if n == 0 && len(numbers) > 0 {
			continue
		}
		if s.q = (question{Newest: 1}); named {
			s.q = question{After: n - 1, Before: n + 1}
		}
		switch s.begin(ctx); {
		case s.line != nil && (!named || s.event.Seq == n):
			found[s.Name] = review.Line{Seq: s.event.Seq, Hash: s.event.Hash}
		case named && s.Missing != "":
			return nil, fmt.Errorf("%w: the events of %s are missing: %s", errdefs.ErrUnreachable, s.Name, s.Missing)
		case named:
			return nil, fmt.Errorf("%w: the log of %s has no event %d", errdefs.ErrRefused, s.Name, n)
		}
	}
	return found, nil
}
