package supervisor

import (
	"testing"
	"time"
)

func TestRetries(t *testing.T) {
	var r retries
	now := time.Unix(1000, 0)
	if !r.due(now) {
		t.Error("the first attempt waits")
	}
	for i, want := range []time.Duration{minRetryDelay, 2 * minRetryDelay, 4 * minRetryDelay} {
		if r.failed(now, ""); r.due(now.Add(want-1)) || !r.due(now.Add(want)) {
			t.Errorf("after failure %d the next attempt is due in %v, not in %v", i+1, r.next.Sub(now), want)
		}
	}
	if r.hurry(); !r.due(now) {
		t.Error("a request has to wait")
	}
	if r.failed(now, ""); r.wait != 8*minRetryDelay {
		t.Errorf("a failed request is followed by a pause of %v", r.wait)
	}
	for range 100 {
		r.failed(now, "")
	}
	if r.wait != maxRetryDelay {
		t.Errorf("the longest pause is %v", r.wait)
	}
}

// Only repeated failures for the same reason count as a problem that needs manual repair.
func TestWhatFailsAgainAndAgain(t *testing.T) {
	for _, c := range []struct {
		name string
		whys []string
		want string
	}{
		{"once", []string{"no KVM"}, ""},
		{"again and again", []string{"no KVM", "no KVM", "no KVM", "no KVM"}, "no KVM"},
		{"a disk that another process holds", []string{"", "", "", "", "", ""}, ""},
		{"another reason each time", []string{"a", "b", "a", "b", "a", "b"}, ""},
		{"after others", []string{"", "a", "b", "b", "b", "b"}, "b"},
		{"it goes away at last", []string{"b", "b", "b", "b", ""}, ""},
	} {
		var r retries
		for _, why := range c.whys {
			r.failed(time.Unix(1000, 0), why)
		}
		if got := r.persistentFailure(); got != c.want {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}
