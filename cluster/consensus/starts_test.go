package consensus

import (
	"testing"
	"time"
)

func TestWhichStartCounts(t *testing.T) {
	var m peerStarts
	now := time.Now()
	report := func(s Start, after time.Duration, want Start, how laterStartState) {
		t.Helper()
		now = now.Add(after)
		got := m.record("witness:w:1", s, now)
		if got.start != want || got.state(now) != how {
			t.Errorf("%+v is notified of %+v, which is %q; want %+v, %q", s, got.start, got.state(now), want, how)
		}
	}
	first, second, copied := Start{1, "a"}, Start{2, "b"}, Start{2, "c"}
	report(Start{}, 0, Start{}, "") // an earlier version
	report(first, 0, Start{}, "")
	report(second, time.Second, Start{}, "") // it was started again
	report(first, time.Second, second, "")   // a last message or a copy: not yet known
	report(second, time.Second, Start{}, "")
	report(first, time.Second, second, laterRunning)
	report(copied, time.Second, Start{}, "") // from the same state: one of the two counts
	report(second, time.Second, copied, "")
	report(second, silenceTimeout, copied, laterGone)
}

func TestSamePlace(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"1.5 uuid", "1.5 uuid", true},
		{"1.5 uuid", "1.6 uuid", false},
		{"1.5 uuid", "1.5 other", false},
		{"1.5 -", "1.5 uuid", true}, // it is read by root alone
		{"- uuid", "1.5 uuid", true},
		{"- uuid", "1.5 other", false},
		{"", "1.5 uuid", true}, // an earlier version
	} {
		if sameLocation(c.a, c.b) != c.same || sameLocation(c.b, c.a) != c.same {
			t.Errorf("%q and %q: not %v", c.a, c.b, c.same)
		}
	}
}
