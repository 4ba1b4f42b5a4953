package member

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
)

// A query for all events returns the lines of the log unchanged, a follower receives each new one, and a line that was
// tampered with is never returned.
func TestEventsAsTheyAreInTheLog(t *testing.T) {
	t.Parallel()
	a := founder(t)
	ctx := t.Context()
	if err := a.token("x"); err != nil {
		t.Fatal(err)
	}
	var damages []string
	read := func(q console.EventQuery) (string, *console.EventsEnd) {
		t.Helper()
		var got bytes.Buffer
		end, err := a.client.EventLog(ctx, q, func(line []byte) error { got.Write(line); return nil }, func(what string) { damages = append(damages, what) })
		if err != nil {
			t.Fatal(err)
		}
		return got.String(), end
	}
	all, end := read(console.EventQuery{})
	log, err := os.ReadFile(a.cfg.EventLog())
	if err != nil || !strings.HasPrefix(string(log), all) || uint64(strings.Count(all, "\n")) != end.Events || end.Through != end.Events || !strings.Contains(all, end.Hash) {
		t.Fatalf("the log is\n%s\nand the answer, %+v, %v:\n%s", log, end, err, all)
	}
	operatorEvents := console.EventQuery{Kinds: []string{string(audit.Operator)}, After: end.Through, Wait: time.Second}
	if got, _ := read(operatorEvents); got != "" {
		t.Errorf("before anything has happened: %s", got)
	}
	go a.token("y")
	for operatorEvents.Wait = 30 * time.Second; ; operatorEvents.After = end.Through {
		got, next := read(operatorEvents)
		if end = next; strings.Contains(got, `"name":"y"`) && strings.Count(got, "\n") == 1 {
			break
		}
		if got != "" || ctx.Err() != nil {
			t.Fatalf("a follower got %s", got)
		}
	}
	if _, err := a.client.EventLog(ctx, console.EventQuery{Limit: -1, Before: 1 << 63, After: 1<<63 + 1}, nil, nil); err == nil || !strings.Contains(err.Error(), "after") {
		t.Errorf("a number that is none: %v", err)
	}

	a.stop()
	if log, err = os.ReadFile(a.cfg.EventLog()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(a.cfg.EventLog(), bytes.Replace(log, []byte(`"name":"x"`), []byte(`"name":"z"`), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	a.start()
	if got, _ := read(console.EventQuery{}); strings.Contains(got, `"name":"z"`) || len(damages) != 1 || !strings.Contains(damages[0], "was changed") {
		t.Errorf("of a changed log: %q, and\n%s", damages, got)
	}
	events, err := a.client.Events(ctx, 1000, "")
	if !slices.ContainsFunc(events, func(e console.Event) bool {
		return e.Kind == "damaged" && strings.Contains(fmt.Sprint(e.Detail["reason"]), "was changed")
	}) {
		t.Errorf("as a list: %+v, %v", events, err)
	}
	a.eventually("it is an alarm", func() bool {
		return strings.Contains(a.alarms(), "the event log was modified (events.jsonl: event ")
	})
}
