package health

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestCrashedGuests(t *testing.T) {
	paused := func(f *Facts) { f.Hosts["a"].Processes[0].Status.Kept = "panic" }
	loops := withFacts("protected", ipc.Fact{Kind: ipc.FactCrashLoop, Text: "it loops"})
	for name, c := range map[string]struct {
		facts           Facts
		state, reported string
	}{
		"paused":         {facts(paused), Protected, Crashed},
		"in a loop":      {facts(loops), Protected, Crashed},
		"mirrored":       {facts(loops, assigned(func(a *raftstate.Assignment) { a.Mirrored = true })), Mirrored, Crashed},
		"in a new term":  {facts(paused, assigned(solo), assigned(func(a *raftstate.Assignment) { a.Term++ })), Solo, Crashed},
		"stop requested": {facts(paused, assigned(unwanted)), Stopping, Stopping},
	} {
		if h := Evaluate(c.facts); h.State != c.state || h.Reported().State != c.reported {
			t.Errorf("%s: %s, reported as %s", name, h.State, h.Reported().State)
		}
	}
}
