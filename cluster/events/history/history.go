// Package history merges the event logs of all members on demand. There is no shared log, because that would need a
// quorum for each record, and a failover must not wait.
//
// The log of an unreachable member, and a log that is no longer written, are read from this member's copies.
//
// Invariants: Lines are returned byte for byte, and the lines of one log keep their order, whatever its clock did.
// Nothing is omitted silently: for each log the result states how far it was read, or why it was not. Memory use does
// not grow with the logs.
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
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Call is the name of the RPC that returns a page of a member's event log.
const Call = "events"

const (
	// pageTimeout is how long a member may take for a page. It may have to index its log first.
	pageTimeout = 30 * time.Second
	// livenessChecks is how often during that time the caller checks that the member is still alive. Events are often
	// queried right after a host is lost.
	livenessChecks = 15
)

// Member is another member.
type Member struct {
	Name   string
	Alive  bool // according to gossip; a call to a dead member would only time out
	Silent bool // it has not responded to other calls recently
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
	// Aliases returns the former names of guests. It may be nil.
	Aliases func() raftstate.Aliases
}

// History reads the event logs of all members.
type History struct {
	p Deps

	mu     sync.Mutex
	copies map[string]*audit.History // by path
	shared map[[2]string]overlap     // by the names of two copies
}

func New(p Deps) *History {
	return &History{p: p, copies: map[string]*audit.History{}, shared: map[[2]string]overlap{}}
}

// Aliases returns the former names of guests.
func (h *History) Aliases() raftstate.Aliases {
	if h == nil || h.p.Aliases == nil {
		return nil
	}
	return h.p.Aliases()
}

// Answer handles Call.
func (h *History) Answer(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q pageRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	q.Newest = min(q.Newest, MaxNewest)
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	return read(ctx, h.p.Own, q)
}

// MaxNewest bounds Query.Newest.
const MaxNewest = 1 << 31

// Query selects events from the members' logs.
type Query struct {
	Selection
	Member string // only this member's logs; "" means all
	// After is the caller's position in each log. Newest does not apply to a log that it names.
	After map[string]uint64
	// Reviewed holds, for each log, the last line to exclude.
	Reviewed map[string]review.Line
	Before   map[string]uint64 // for each log, the exclusive upper bound
	Newest   int               // at most this many, the newest; 0 means all
	// Timeout is how long a member may take for a page before its copy is read instead. 0 means pageTimeout.
	Timeout time.Duration
}

// Log describes which part of one log a result covers.
type Log struct {
	Name string
	// Through is the newest line that was examined, and Hash its hash if that is the end of the log.
	Through uint64
	Hash    string
	// First is the oldest line in the result, or Through+1 if there is none. Earlier lines are on the next page.
	First uint64
	// Missing is why the result lacks the whole log, or what follows Through. It is empty if nothing is missing.
	Missing string
	// Copied is true if the member did not respond, and its events are from this member's copy.
	Copied bool
}

// End is the summary that follows the last line of a result.
type End struct {
	Logs  []Log
	Older bool // Newest has cut off older events
}

// Open fetches the first page of every log. It returns an error only if the query cannot be answered at all.
func (h *History) Open(ctx context.Context, q Query) (*Reader, error) {
	if _, err := q.compile(); err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if all := h.Aliases(); all.Involve(q.Guest) {
		q.Aliases = all
	}
	r := &Reader{reported: map[string]bool{}, streams: h.streams(ctx, q.Member, cmp.Or(q.Timeout, pageTimeout))}
	if len(r.streams) == 0 {
		return nil, errdefs.NoMember(q.Member)
	}
	var wg sync.WaitGroup
	for _, s := range r.streams {
		reviewed := cmp.Or(q.Reviewed[s.Name], q.Reviewed[s.member]) // a log may have ended since
		s.q = pageRequest{Selection: q.Selection, After: reviewed.Seq, AfterHash: reviewed.Hash, Before: q.Before[s.Name], Newest: q.Newest}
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

// streams returns the streams of a member's logs, or of all logs if member is "", sorted by name.
func (h *History) streams(ctx context.Context, member string, timeout time.Duration) []*stream {
	all := []*stream{{Log: Log{Name: h.p.Self}, member: h.p.Self, ask: func(ctx context.Context, q pageRequest) (page, error) { return read(ctx, h.p.Own, q) }}}
	for _, m := range h.p.Others() {
		all = append(all, &stream{Log: Log{Name: m.Name}, member: m.Name, ask: func(ctx context.Context, q pageRequest) (page, error) { return h.ask(ctx, m, q, timeout) }})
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

var errUnresponsive = errors.New("it is not responding")

func (h *History) ask(ctx context.Context, m Member, q pageRequest, timeout time.Duration) (p page, err error) {
	if !m.Alive {
		return p, errUnresponsive
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	go func() {
		defer cancel()
		for throttle.Sleep(ctx, timeout/livenessChecks) {
			if !slices.ContainsFunc(h.p.Others(), func(now Member) bool { return now.Name == m.Name && now.Alive && !now.Silent }) {
				return
			}
		}
	}()
	switch err := h.p.Ask(ctx, m.Name, Call, q, &p); {
	case errors.Is(err, context.Canceled), errors.Is(err, rpc.ErrNotSent):
		return p, errUnresponsive
	case errors.Is(err, context.DeadlineExceeded):
		return p, fmt.Errorf("it did not respond within %v", timeout)
	case err != nil:
		return p, fmt.Errorf("%w (%w)", errUnresponsive, err)
	}
	return p, nil
}

// Lines returns the lines that a reviewer has reached, given their sequence numbers by log. If numbers is empty, it
// returns the newest line of every readable log.
func (h *History) Lines(ctx context.Context, numbers map[string]uint64) (map[string]review.Line, error) {
	streams, found := h.streams(ctx, "", pageTimeout), map[string]review.Line{}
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
		if s.q = (pageRequest{Newest: 1}); named {
			s.q = pageRequest{After: n - 1, Before: n + 1}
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
