package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// dated is a decoded event.
type record[R any] interface {
	At() time.Time
	// Of returns the record with its guest's current name.
	Of(guest string) R
}

// Journal caches selected records from the event logs of all members, and fetches only new ones.
type Journal[R record[R]] struct {
	query   history.Query
	period  time.Duration // how far back it goes; 0: as far as query.Newest allows
	noun    string        // names the records in warnings
	decode  func(audit.Event) (R, bool)
	history *history.History
	lock    chan struct{} // a mutex whose wait can be cancelled

	records []R               // sorted by time; copy on write
	through map[string]uint64 // by log
	aliases raftstate.Aliases // under which the records were read
	missing []string
	version int // counts the reads that found something
	readAt  time.Time
}

func newJournal[R record[R]](h *history.History, q history.Query, period time.Duration, noun string, decode func(audit.Event) (R, bool)) *Journal[R] {
	return &Journal[R]{query: q, period: period, noun: noun, decode: decode, history: h, lock: make(chan struct{}, 1), through: map[string]uint64{}}
}

// Records returns the records, refreshed if they are older than age, and warnings about missing logs.
func (j *Journal[R]) Records(ctx context.Context, age time.Duration) (records []R, missing []string, err error) {
	wanted := time.Now().Add(-age)
	select {
	case j.lock <- struct{}{}:
		defer func() { <-j.lock }()
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	if j.readAt.Before(wanted) {
		err = j.read(ctx)
	}
	return j.records, j.missing, err
}

func (j *Journal[R]) read(ctx context.Context) error {
	now, q := time.Now(), j.query
	if aliases := j.history.Aliases(); !slices.Equal(aliases, j.aliases) {
		j.aliases, j.records, j.through = aliases, nil, map[string]uint64{}
	}
	if q.After = maps.Clone(j.through); j.period > 0 {
		q.Since = now.Add(-j.period)
	}
	logs, err := j.history.Open(ctx, q)
	if err != nil {
		return err
	}
	var added []R
	whole := logs.Each(ctx, func(line []byte) bool {
		if e, err := audit.ParseLine(line); err == nil {
			if r, is := j.decode(e); is {
				added = append(added, r.Of(j.aliases.Current(e.Guest, e.Time.UnixMilli())))
			}
		}
		return true
	}, func(string) bool { return true }) // an altered line raises its own alarm
	if !whole {
		return ctx.Err()
	}
	j.readAt, j.missing = now, nil
	for _, l := range logs.End().Logs {
		if l.Through > 0 {
			j.through[l.Name] = l.Through
		}
		if l.Missing != "" {
			j.missing = append(j.missing, fmt.Sprintf("recent %s on %s may be missing: %s", j.noun, l.Name, l.Missing))
		}
	}
	if len(added) > 0 {
		j.version++
		j.records = slices.Concat(j.records, added)
		slices.SortStableFunc(j.records, func(a, b R) int { return a.At().Compare(b.At()) })
	}
	old, _ := slices.BinarySearchFunc(j.records, q.Since, func(r R, t time.Time) int { return r.At().Compare(t) })
	j.records = j.records[max(old, len(j.records)-q.Newest):]
	return nil
}
