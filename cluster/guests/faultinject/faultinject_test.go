package faultinject

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A trial whose host is gone is removed by the other one, after a while without a break.
func TestOrphans(t *testing.T) {
	o := orphans{}
	for _, c := range []struct {
		at      time.Duration
		answers bool
		wanted  bool
	}{
		{0, false, true}, {orphanTimeout - 1, false, true}, {orphanTimeout - 1, true, true},
		{orphanTimeout, false, true}, {2*orphanTimeout - 1, false, true}, {2 * orphanTimeout, false, false},
	} {
		if got := o.wanted("g", c.answers, c.at); got != c.wanted {
			t.Errorf("at %v, answers %v: %v", c.at, c.answers, got)
		}
	}
}

// A guest that moves while it is being stopped is stopped on its new host, too.
func TestStopFollowsTheGuest(t *testing.T) {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	s := stops{}
	for i, step := range []struct {
		desired raftstate.Desired
		mode    raftstate.Mode
		primary raftstate.ProcessID
		due     bool
	}{
		{raftstate.DesiredRunning, raftstate.Protected, a, true},
		{raftstate.DesiredStopped, raftstate.Protected, a, false},
		{raftstate.DesiredStopped, raftstate.Protected, b, true},
		{raftstate.DesiredStopped, raftstate.Solo, b, false},
		{raftstate.DesiredStopped, raftstate.Stopped, raftstate.ProcessID{}, false},
	} {
		assignment := raftstate.Assignment{Guest: "g", Desired: step.desired, Mode: step.mode, Primary: step.primary}
		due := s.due(assignment)
		if due != step.due {
			t.Errorf("step %d: a stop is due: %v", i, due)
		}
		if due {
			s["g"] = step.primary
		}
	}
}
