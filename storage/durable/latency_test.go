package durable

import (
	"errors"
	"maps"
	"testing"
	"time"
)

func TestPace(t *testing.T) {
	now := time.Now()
	p := &LatencyMonitor{now: func() time.Time { return now }}
	takes := func(d time.Duration, err error) func() error {
		return func() error { now = now.Add(d); return err }
	}
	checkSlow := func(what string, want map[string]time.Duration) {
		t.Helper()
		if got := p.Slow(time.Second); !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	checkSlow("nothing was done", nil)
	failed := errors.New("failed")
	for _, d := range []time.Duration{2 * time.Second, 3 * time.Second, time.Millisecond} {
		if err := p.Do("log", takes(d, failed)); err != failed {
			t.Fatalf("the operation's error became %v", err)
		}
	}
	_ = p.Do("journal", takes(999*time.Millisecond, nil))
	checkSlow("one was slow", map[string]time.Duration{"log": 3 * time.Second})
	checkSlow("it was reported", nil)
	if p.Hangs("log", 0) {
		t.Error("nothing is under way, and hangs")
	}
	_ = p.Do("log", func() error {
		now = now.Add(5 * time.Second)
		checkSlow("under way", map[string]time.Duration{"log": 5 * time.Second})
		if !p.Hangs("log", 5*time.Second) || p.Hangs("log", 6*time.Second) || p.Hangs("journal", time.Second) {
			t.Error("what hangs is not known")
		}
		return nil
	})
}
