package steps

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
)

var question = qualify.Question{ID: "x", Area: "X", Title: "Something"}

func TestDo(t *testing.T) {
	ended, end := context.WithCancel(t.Context())
	end()
	over, release := context.WithTimeout(t.Context(), 0)
	defer release()
	hangs := func(ctx context.Context) ([]qualify.Check, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, c := range []struct {
		name  string
		ctx   context.Context
		limit time.Duration
		run   func(context.Context) ([]qualify.Check, error)
		good  bool
		seen  []string // how the answers begin
	}{
		{"answers", t.Context(), time.Minute, func(context.Context) ([]qualify.Check, error) {
			return []qualify.Check{question.Passed("all"), question.Warning("a bit", "Look.")}, nil
		}, true, []string{"all", "a bit"}},
		{"fails", t.Context(), time.Minute, func(context.Context) ([]qualify.Check, error) {
			return []qualify.Check{question.Passed("one"), question.Failed("two", "Mend.")}, nil
		}, false, []string{"one", "two"}},
		{"can't", t.Context(), time.Minute, func(context.Context) ([]qualify.Check, error) {
			return []qualify.Check{question.Passed("one")}, errors.New("no such thing")
		}, false, []string{"one", "no such thing"}},
		{"takes too long", t.Context(), time.Millisecond, hangs, false, []string{"not finished within 1ms"}},
		{"interrupted before", ended, time.Minute, nil, false, []string{"interrupted"}},
		{"no time left", over, time.Minute, nil, false, []string{"skipped because time ran out"}},
	} {
		r := qualify.New("1", "ann", time.Now())
		var progress bytes.Buffer
		if good := New(r, &progress).Do(c.ctx, Step{Question: question, Limit: c.limit, Run: c.run}); good != c.good {
			t.Errorf("%s: good is %v", c.name, good)
		}
		if len(r.Checks) != len(c.seen) {
			t.Errorf("%s: %v", c.name, r.Checks)
			continue
		}
		for i, want := range c.seen {
			if !strings.HasPrefix(r.Checks[i].Seen, want) {
				t.Errorf("%s: answer %d is %q, want %q", c.name, i, r.Checks[i].Seen, want)
			}
		}
		if reported := strings.Contains(progress.String(), "Something"); reported != (c.run != nil) {
			t.Errorf("%s: progress is %q", c.name, progress.String())
		}
	}
}

// Ctrl-C in the middle of a step keeps the earlier findings, and reports that there is more to do.
func TestInterruptedMeanwhile(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	r := qualify.New("1", "ann", time.Now())
	run := New(r, nil)
	run.Do(ctx, Step{Question: question, Limit: time.Minute, Run: func(ctx context.Context) ([]qualify.Check, error) {
		interrupt()
		return []qualify.Check{question.Passed("half")}, ctx.Err()
	}})
	r.Finish(time.Now())
	if r.Verdict != qualify.Incomplete || len(r.Checks) != 2 || r.Checks[1].Seen != "interrupted" {
		t.Errorf("%s: %v", r.Verdict, r.Checks)
	}
}

// An unresponsive disk blocks the step that writes to it, even if that is cancelled.
func TestStuckStepIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := qualify.New("1", "ann", time.Now())
		free := make(chan struct{})
		New(r, nil).Do(t.Context(), Step{Question: question, Limit: time.Second, Run: func(context.Context) ([]qualify.Check, error) {
			<-free
			return nil, nil
		}})
		close(free)
		if len(r.Checks) != 1 || r.Checks[0].Result != qualify.Failed || !strings.Contains(r.Checks[0].Seen, "hung") {
			t.Errorf("%+v", r.Checks)
		}
	})
}
