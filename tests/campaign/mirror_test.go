package campaign

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestWhichRestartsAreAllowed(t *testing.T) {
	for _, c := range []struct {
		mode      pact.OutputMode
		incidents []Incident
		allowed   bool
	}{
		{pact.Mirror, []Incident{{Power, Primary}}, true},
		{pact.Mirror, []Incident{{Power, Replica}}, false},
		{pact.Mirror, []Incident{{Power, Replica}, {Switchover, Guest}}, true},
		{pact.Mirror, []Incident{{Power, Witness}, {Switchover, Guest}}, false},
		{pact.Mirror, []Incident{{DaemonEnd, Primary}}, false},
		{pact.Mirror, []Incident{{Mode, Guest}}, false},
		{pact.Checkpoints, []Incident{{Power, Primary}}, false},
		{pact.Checkpoints, []Incident{{Mode, Guest}, {Power, Primary}}, true},
	} {
		o := Outcome{Incidents: c.incidents, Restarted: true}
		if err := o.checkMirror(c.mode); (err == nil) != c.allowed {
			t.Errorf("%v in mode %s: %v", c.incidents, c.mode, err)
		}
	}
}
