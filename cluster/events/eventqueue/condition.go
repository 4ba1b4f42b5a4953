package eventqueue

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// damageStays is how long people are told that a line of the event log is not as it was written. The event that says so stays.
const damageStays = 24 * time.Hour

// Condition finds out what is wrong with the event log itself.
type Condition struct {
	path    string
	events  *audit.Log
	records *Recorder
	damaged atomic.Pointer[damage] // nil: none is known
}

// damage is what is wrong with the event log's lines, and when that was found.
type damage struct {
	what  string
	found time.Time
}

// NewCondition makes a Condition of the event log at path. records gets an event for each damage.
func NewCondition(path string, events *audit.Log, records *Recorder) *Condition {
	return &Condition{path: path, events: events, records: records}
}

// Tend keeps the indexes of the event log until ctx ends. That reads each line once, and finds those that somebody has changed.
func (c *Condition) Tend(ctx context.Context, history *audit.History) { history.Tend(ctx, c.isDamaged) }

func (c *Condition) isDamaged(what string, found time.Time) {
	c.damaged.Store(&damage{what, found})
	c.records.Note(audit.Fault, "", 0, map[string]any{"reason": "the event log was changed, or its disk has damaged it", "where": what})
}

// Troubles returns what is wrong with the event log now and what to do about it, for people.
func (c *Condition) Troubles(ctx context.Context) (seen []alarms.Trouble) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	_ = c.events.Check(ctx) // it remembers why not
	add := func(code, subject, format string, a ...any) {
		seen = append(seen, alarms.Trouble{Code: code, Subject: subject, Text: fmt.Sprintf(format, a...)})
	}
	if err := c.events.Unwritable(); err != nil {
		add(alarms.EventLogStopped, "event log", "the event log can't be written: guests keep running and can fail over, but this member refuses operations (%v)", err)
	}
	if was := c.damaged.Load(); was != nil && time.Since(was.found) <= damageStays {
		add(alarms.EventLogChanged, "event log changed", "the event log was modified (%s): see `%s`. Keep the file as it is and compare it with a backup",
			textfmt.Text(was.what), textfmt.Shell("pollux", "events", "verify", c.path))
	}
	if what := c.events.Taken(); what != "" {
		add(alarms.EventLogTaken, "event log taken", "the event log was moved or truncated by another program, and continues after the gap (%s): exclude %s from logrotate and similar tools; "+
			"[events] in the configuration limits its size", what, c.path)
	}
	return seen
}
