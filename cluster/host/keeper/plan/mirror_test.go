package plan

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestDecideWithoutMirror(t *testing.T) {
	primary := pact.Party{Host: "a", Incarnation: 1}
	for obstacle, change := range map[string]func(*View){
		"":                        func(*View) {},
		"the mirror's precedence": func(v *View) { v.MirrorOverdue = false },
		"a replica with memory":   func(v *View) { v.Guest.Mirrored = false },
		"an outdated disk":        func(v *View) { v.Disk.State = "outdated" },
		"a lost disk":             func(v *View) { v.Disk = Disk{Lost: true} },
		"an order to stop":        func(v *View) { v.Guest.Desired = pact.DesiredStopped },
		"the start order":         func(v *View) { v.Waits = "db" },
	} {
		v := View{Host: "a", Exists: true, MirrorOverdue: true, Disk: Disk{State: "current", Term: 1},
			Processes: []Process{{Party: pact.Party{Host: "a", Incarnation: 2}, Ready: true, Cold: true}},
			Guest: pact.Assignment{
				Term: 2, Mode: pact.Protected, Mirrored: true, Primary: primary, Replica: pact.Party{Host: "b", Incarnation: 1}, Gone: []pact.Party{primary},
				Desired: pact.DesiredRunning, CurrentDisk: pact.DiskCopy{Host: "a", Term: 1},
				Spec: pact.Spec{Hosts: []string{"a", "b"}, Disks: []pact.DiskSpec{{SizeBytes: 4096}}},
			}}
		change(&v)
		if start := Decide(v).Start; (start != nil) != (obstacle == "") || start != nil && !start.WithoutMirror {
			t.Errorf("obstacle %q: %+v", obstacle, start)
		}
	}
}
