package campaign

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWhichRestartsAreAllowed(t *testing.T) {
	for _, c := range []struct {
		mode      raftstate.OutputMode
		incidents []Incident
		allowed   bool
	}{
		{raftstate.Mirror, []Incident{{Power, Primary}}, true},
		{raftstate.Mirror, []Incident{{Power, Replica}}, false},
		{raftstate.Mirror, []Incident{{Power, Replica}, {Switchover, Guest}}, true},
		{raftstate.Mirror, []Incident{{Power, Witness}, {Switchover, Guest}}, false},
		{raftstate.Mirror, []Incident{{DaemonEnd, Primary}}, false},
		{raftstate.Mirror, []Incident{{Mode, Guest}}, false},
		{raftstate.Checkpoints, []Incident{{Power, Primary}}, false},
		{raftstate.Checkpoints, []Incident{{Mode, Guest}, {Power, Primary}}, true},
	} {
		o := Outcome{Incidents: c.incidents, Restarted: true}
		if err := o.checkMirror(c.mode); (err == nil) != c.allowed {
			t.Errorf("%v in mode %s: %v", c.incidents, c.mode, err)
		}
	}
}
