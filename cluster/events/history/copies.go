package history

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
)

// Copy is a sealed event log on this member.
type Copy = seal.Copy

// open returns the same reader of a copy each time, which keeps its index.
func (h *History) open(c Copy) *audit.History {
	if c.Name == h.p.Self {
		return h.p.Own
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.copies[c.Path] == nil {
		h.copies[c.Path] = audit.OpenHistory(c.Path)
	}
	return h.copies[c.Path]
}

// addCopies gives each stream its copy as a fallback, and adds a stream for each log that is no longer written.
func (h *History) addCopies(ctx context.Context, streams []*stream, copies []Copy) []*stream {
	members, later := len(streams), slices.Clone(copies)
	if !slices.ContainsFunc(copies, func(c Copy) bool { return c.Member == h.p.Self && c.Current }) { // its own log is not sealed yet
		later = append(later, Copy{Name: h.p.Self, Member: h.p.Self, Current: true})
	}
	for _, c := range copies {
		log := h.open(c)
		if i := slices.IndexFunc(streams[:members], func(s *stream) bool { return s.member == c.Member }); c.Current && i >= 0 {
			streams[i].copy, streams[i].ask = log, withTrimmed(streams[i].ask, log)
			continue
		}
		// A restarted log repeats lines of its predecessor.
		head, _, err := log.Head(ctx)
		unique := []span{{max(1, log.Oldest()), head}}
		for _, other := range later {
			if !c.Current && other.Member == c.Member && (other.Current || other.Name > c.Name) {
				unique = without(unique, h.common(ctx, c, other))
			}
		}
		if err != nil || head > 0 && len(unique) > 0 {
			streams = append(streams, &stream{Log: Log{Name: c.Name}, member: c.Member, ask: func(ctx context.Context, q pageRequest) (page, error) {
				q.only = unique
				return read(ctx, log, q)
			}})
		}
	}
	return streams
}

// pager returns the next page of a log.
type pager func(context.Context, pageRequest) (page, error)

// withTrimmed puts the lines that a member has deleted from the start of its log, and that the sealed copy still has,
// before its own.
func withTrimmed(live pager, sealed *audit.History) pager {
	return func(ctx context.Context, q pageRequest) (page, error) {
		p, err := live(ctx, q)
		if err != nil || p.Older || p.Oldest <= q.After+1 {
			return p, err
		}
		q.Before, q.lags = min(p.Oldest, p.Through+1), true
		early, err := read(ctx, sealed, q)
		if err != nil {
			p.Damaged = append(p.Damaged, fmt.Sprintf("the copy of its events before number %d can't be read: %v", p.Oldest, err))
		}
		if p.Damaged = append(p.Damaged, early.Damaged...); len(early.Lines) > 0 {
			p.Lines, p.More, p.Count, p.Older = early.Lines, true, p.Count+early.Count, early.Older
		}
		return p, nil
	}
}
