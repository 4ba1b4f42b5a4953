package eventtrace

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// A difference is what one side always does and the other never. What chance decides is none, nor is what was known before, or killed.
func TestCompare(t *testing.T) {
	self, killed := raftstate.ProcessID{Host: "a", Incarnation: 7}, raftstate.ProcessID{Host: "a", Incarnation: 8}
	log := func(events ...any) *Log {
		l := Record()
		Saw(self, replicafsm.Applied{Assignment: raftstate.Assignment{Term: 1, Mode: raftstate.Protected}})
		l.Begin()
		Saw(self, replicafsm.Applied{Assignment: raftstate.Assignment{Term: 1, Mode: raftstate.Protected}})
		Saw(killed, primaryfsm.Stalled{})
		for _, e := range events {
			Saw(self, e)
		}
		l.Ends(killed)
		return l
	}
	gap, up, down, silent := primaryfsm.Stalled{}, primaryfsm.StreamUp{Resumed: true}, primaryfsm.StreamDown{}, replicafsm.Silent{}
	solo := raftstate.Assignment{Term: 2, Mode: raftstate.Solo}
	answered, assigned := primaryfsm.Answered{Verdict: &raftstate.Verdict{Applied: true, Assignment: solo}}, primaryfsm.Assigned{Assignment: solo}
	for _, c := range []struct {
		drivers, models []*Log
		want            []string
	}{
		{[]*Log{log(up, down), log(up)}, []*Log{log(up), log(up, silent, gap)}, nil},
		{[]*Log{log(answered, assigned, down)}, []*Log{log(assigned, down, answered)}, nil},
		{[]*Log{log(up, gap), log(gap)}, []*Log{log(up), log(up, silent)}, []string{"only the driver gives a1 as the primary: Stalled"}},
		{[]*Log{log(up), log(up, gap)}, []*Log{log(up, silent), log(silent)}, []string{"only the model gives a1 as the replica: Silent"}},
		{[]*Log{log(up, down)}, []*Log{log(down, up), log(up)}, []string{"only the driver gives a1 as the primary: StreamUp resumed before StreamDown"}},
		{[]*Log{log(up, down)}, []*Log{log(down, up), log(up, down)}, nil},
	} {
		if got := Compare(c.drivers, c.models); !slices.Equal(got, c.want) {
			t.Errorf("%v and %v differ in %q, want %q", c.drivers, c.models, got, c.want)
		}
	}
}
