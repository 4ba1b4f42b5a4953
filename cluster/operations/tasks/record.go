package tasks

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
)

// Kinds are the kinds of the events that describe tasks.
var Kinds = []audit.Kind{audit.Operator, audit.OrderOutcome, audit.TaskEnd}

// key joins a task with the Work that shows its progress.
type key struct {
	lane        Lane
	guest, host string
}

func keyOf(lane Lane, guest, host string) key {
	if guest != "" && lane != Backup { // both hosts of a guest can back it up at once
		host = ""
	}
	return key{lane, guest, host}
}

// Record is the information about a task in one event.
type Record struct {
	// Task is the task as far as this event describes it. Its State is empty if the event only starts it.
	Task Task
	kind audit.Kind
	at   time.Time
	// stops is the task that this operation cancels, and stopOperation the operation that cancelled this task.
	stops, stopOperation string
	// forwarded is true if another member accepted the request.
	forwarded bool
}

// At returns when the event was written.
func (r Record) At() time.Time { return r.at }

// Of returns the record as one of a guest that has been renamed since.
func (r Record) Of(guest string) Record {
	r.Task.Guest = guest
	return r
}

// unlisted are the operations that are too minor to list as tasks.
var unlisted = map[string]bool{"log in": true, "log out": true, "type on the console": true, "type on the screen": true}

// Read extracts the information about a task from an event. It returns false if there is none.
func Read(e audit.Event) (Record, bool) {
	text := func(key string) string {
		s, _ := e.Detail[key].(string)
		return s
	}
	r := Record{kind: e.Kind, at: e.Time, Task: Task{Order: text("order_id"), What: text("what"), Guest: e.Guest}}
	t := &r.Task
	if e.Kind != audit.Operator {
		t.State, t.Detail, t.Ended = State(text("outcome")), text("reason"), e.Time
	}
	if e.Kind == audit.TaskEnd {
		t.ID, t.Text, t.Host, r.stopOperation = text("task"), eventtext.Task(t.What, e.Guest, text("name")), e.Host, text("stop_order")
		t.Began, _ = time.Parse(time.RFC3339Nano, text("began")) // zero: not known
		return r, true
	}
	t.ID, t.Host = cmp.Or(t.Order, fmt.Sprintf("%s-%d", e.Host, e.Seq)), cmp.Or(text("host"), text("to"))
	t.Text, t.By, t.Member, t.Began, t.Lane, r.stops = eventtext.Operation(e), e.Actor, e.Host, e.Time, Lane(opinfo.Of(t.What).Lane), text("task")
	if strings.HasPrefix(e.Actor, auth.MemberPrefix) {
		t.By = cmp.Or(text("operator"), e.Actor)
	}
	if t.Lane == Maintenance {
		t.Host = text("name")
	}
	if r.forwarded = e.Kind == audit.Operator && text("member") != ""; r.forwarded {
		t.Member = text("member")
	}
	return r, !unlisted[t.What] && e.Detail["dry_run"] != true && (t.Order != "" || e.Kind == audit.OrderOutcome)
}
