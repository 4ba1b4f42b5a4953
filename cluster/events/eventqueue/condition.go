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

// damageAlarmDuration is how long a modified line of the event log raises an alarm. The event that reports it is
// permanent.
const damageAlarmDuration = 24 * time.Hour

// Condition detects problems with the event log itself.
type Condition struct {
	path    string
	events  *audit.Log
	records *Recorder
	damaged atomic.Pointer[damage] // nil if none is known
}

// damage describes modified lines of the event log, and when they were found.
type damage struct {
	what  string
	found time.Time
}

// NewCondition returns a Condition for the event log at path. Each damage is logged through records.
func NewCondition(path string, events *audit.Log, records *Recorder) *Condition {
	return &Condition{path: path, events: events, records: records}
}

// Tend maintains the event log's indexes until ctx ends. That reads each line once, and detects modified ones.
func (c *Condition) Tend(ctx context.Context, history *audit.History) {
	history.Tend(ctx, c.reportDamage)
}

func (c *Condition) reportDamage(what string, found time.Time) {
	c.damaged.Store(&damage{what, found})
	c.records.Note(audit.Fault, "", 0, map[string]any{"reason": "the event log was changed, or its disk has damaged it", "where": what})
}

// Faults returns the event log's current problems, with remedies.
func (c *Condition) Faults(ctx context.Context) (seen []alarms.Fault) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	_ = c.events.Check(ctx) // Unwritable returns the error below
	add := func(code, subject, format string, a ...any) {
		seen = append(seen, alarms.Fault{Code: code, Subject: subject, Text: fmt.Sprintf(format, a...)})
	}
	if err := c.events.Unwritable(); err != nil {
		add(alarms.EventLogStopped, "event log", "the event log can't be written: guests keep running and can fail over, but this member refuses operations (%v)", err)
	}
	if was := c.damaged.Load(); was != nil && time.Since(was.found) <= damageAlarmDuration {
		add(alarms.EventLogChanged, "event log changed", "the event log was modified (%s): see `%s`. Keep the file as it is and compare it with a backup",
			textfmt.Text(was.what), textfmt.Shell("pollux", "events", "verify", c.path))
	}
	if what := c.events.Taken(); what != "" {
		add(alarms.EventLogTaken, "event log taken", "the event log was moved or truncated by another program, and continues after the gap (%s): exclude %s from logrotate and similar tools; "+
			"[events] in the configuration limits its size", what, c.path)
	}
	return seen
}
