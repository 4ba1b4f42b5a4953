package raftstate

import (
	"strings"
	"testing"
)

// What the guest has made of its clock is reported by the process that runs it. It changes no term, and outlives the guest's stop.
func TestSetClock(t *testing.T) {
	w := newWorld(t)
	before := w.must(Command{Kind: Create, Spec: spec()}, Command{Kind: Start, By: a1})
	if a := w.must(Command{Kind: SetClock, By: a1, ClockOffset: 3600}); a.Spec.ClockOffset != 3600 || a.Term != before.Term {
		t.Errorf("%+v", a)
	}
	if why := w.refused(Command{Kind: SetClock, By: b1, ClockOffset: 60}); !strings.Contains(why, "not the primary") {
		t.Error(why)
	}
	if a := w.must(Command{Kind: SetClock, By: a1}, Command{Kind: SetClock, By: a1, ClockOffset: -60}, Command{Kind: Stop, By: a1}); a.Spec.ClockOffset != -60 {
		t.Errorf("%+v", a.Spec)
	}
	if why := w.refused(Command{Kind: SetClock, By: a1, ClockOffset: 60}); !strings.Contains(why, "stopped") {
		t.Error(why)
	}
}
