package campaign

import (
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
)

func TestCompareIncidents(t *testing.T) {
	for name, c := range map[string]struct {
		kind   Kind
		change string
		causes []incident.Cause
		right  bool
	}{
		"the injected cause":       {Hang, "promote", []incident.Cause{incident.Stall}, true},
		"an unknown cause":         {Hang, "promote", []incident.Cause{incident.Unknown}, true},
		"another round's cause":    {Hang, "promote", []incident.Cause{incident.HostDown}, false},
		"no incident":              {Hang, "promote", nil, false},
		"two incidents":            {Hang, "promote", []incident.Cause{incident.Stall, incident.Stall}, false},
		"a silent evacuation":      {Disk, "switchover", nil, false},
		"a planned move":           {Switchover, "switchover", nil, true},
		"a planned move, reported": {Switchover, "switchover", []incident.Cause{incident.Unknown}, false},
	} {
		var all []console.Incident
		for _, cause := range c.causes {
			all = append(all, console.Incident{Cause: cause, Effects: []incident.Effect{{Term: 4, Outcome: incident.Continued}}})
		}
		rounds := []*Outcome{{TermBefore: 3, Incidents: []Incident{{c.kind, Primary}}}, {TermBefore: 6, Incidents: []Incident{{Power, Primary}}}}
		if err := compareIncidents(all, []audit.Event{{Term: 4, Detail: map[string]any{"change": c.change}}}, rounds); (err == nil) != c.right {
			t.Errorf("%s: %v", name, err)
		}
	}
}
