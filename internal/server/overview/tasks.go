package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/peers/history"
)

const (
	// tasksFor is how far back tasks are listed, as far as that takes no more than recordsMax events.
	tasksFor   = 24 * time.Hour
	recordsMax = 10000
)

// Journal is what the event logs of all members have said of tasks lately. It is only a cache: the members are asked for what is new.
type Journal struct {
	history *history.History
	turn    chan struct{} // has a place for the one who reads

	records []activity.Record // by time. Whoever changes them makes new ones
	through map[string]uint64 // by log
	missing []string
	asked   time.Time
}

// NewJournal makes one that has read nothing yet.
func NewJournal(h *history.History) *Journal {
	return &Journal{history: h, turn: make(chan struct{}, 1), through: map[string]uint64{}}
}

// Records returns the records as they were at most so long ago, and which logs are missing in them.
func (j *Journal) Records(ctx context.Context, age time.Duration) (records []activity.Record, missing []string, err error) {
	wanted := time.Now().Add(-age)
	select {
	case j.turn <- struct{}{}:
		defer func() { <-j.turn }()
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	if j.asked.Before(wanted) {
		err = j.read(ctx)
	}
	return j.records, j.missing, err
}

func (j *Journal) read(ctx context.Context) error {
	now := time.Now()
	since := now.Add(-tasksFor)
	logs, err := j.history.Open(ctx, history.Query{Selection: history.Selection{Kinds: activity.Kinds, Since: since}, After: maps.Clone(j.through), Newest: recordsMax})
	if err != nil {
		return err
	}
	var news []activity.Record
	whole := logs.Each(ctx, func(line []byte) bool {
		if e, err := audit.ParseLine(line); err == nil {
			if r, is := activity.Read(e); is {
				news = append(news, r)
			}
		}
		return true
	}, func(string) bool { return true }) // a changed line has an alarm of its own
	if !whole {
		return ctx.Err()
	}
	j.asked, j.missing = now, nil
	for _, l := range logs.End().Logs {
		if l.Through > 0 {
			j.through[l.Name] = l.Through
		}
		if l.Missing != "" {
			j.missing = append(j.missing, fmt.Sprintf("recent operations on %s may be missing: %s", l.Name, l.Missing))
		}
	}
	if len(news) > 0 {
		j.records = slices.Concat(j.records, news)
		slices.SortStableFunc(j.records, func(a, b activity.Record) int { return a.At().Compare(b.At()) })
	}
	old, _ := slices.BinarySearchFunc(j.records, since, func(r activity.Record, t time.Time) int { return r.At().Compare(t) })
	j.records = j.records[max(old, len(j.records)-recordsMax):]
	return nil
}

// Tasks are those of a view. The records have to be from before it, or at most a moment younger.
func (v *View) Tasks(records []activity.Record) []activity.Task {
	f := v.Activity()
	f.Records = records
	return activity.List(f)
}
