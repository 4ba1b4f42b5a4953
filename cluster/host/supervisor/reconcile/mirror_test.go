package reconcile

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDecideWithoutMirror(t *testing.T) {
	primary := raftstate.ProcessID{Host: "a", Incarnation: 1}
	for obstacle, change := range map[string]func(*View){
		"":                        func(*View) {},
		"the mirror's precedence": func(v *View) { v.MirrorOverdue = false },
		"a replica with memory":   func(v *View) { v.Guest.Mirrored = false },
		"an outdated disk":        func(v *View) { v.Disk.State = "outdated" },
		"a lost disk":             func(v *View) { v.Disk = Disk{Lost: true} },
		"a stop request":          func(v *View) { v.Guest.Desired = raftstate.DesiredStopped },
		"the start order":         func(v *View) { v.WaitReason = "db" },
	} {
		v := View{Host: "a", Exists: true, MirrorOverdue: true, Disk: Disk{State: "current", Term: 1},
			Processes: []Process{{ProcessID: raftstate.ProcessID{Host: "a", Incarnation: 2}, Ready: true, Cold: true}},
			Guest: raftstate.Assignment{
				Term: 2, Mode: raftstate.Protected, Mirrored: true, Primary: primary, Replica: raftstate.ProcessID{Host: "b", Incarnation: 1}, Gone: []raftstate.ProcessID{primary},
				Desired: raftstate.DesiredRunning, CurrentDisk: raftstate.DiskCopy{Host: "a", Term: 1},
				Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}},
			}}
		change(&v)
		if start := Decide(v).Start; (start != nil) != (obstacle == "") || start != nil && !start.WithoutMirror {
			t.Errorf("obstacle %q: %+v", obstacle, start)
		}
	}
}
