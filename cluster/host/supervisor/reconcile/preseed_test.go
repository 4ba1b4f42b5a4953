package reconcile

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The host that a replica moves to has a process while another one protects, and keeps its disks for as long as they may be of use.
func TestPreseed(t *testing.T) {
	c1 := raftstate.ProcessID{Host: "c", Incarnation: 1}
	has := []Process{{ProcessID: c1, Ready: true}}
	for _, tc := range []struct {
		name   string
		guest  func(*raftstate.Assignment)
		view   View
		want   string
		action PreseedAction
	}{
		{"a move begins", protected, View{Preseed: true}, "spawn", Copying},
		{"it is under way", protected, View{Preseed: true, Processes: has}, "replica c1", Copying},
		{"the guest has other devices", protected, View{Preseed: true, Processes: []Process{{ProcessID: c1, Outdated: true}}}, "abandon c1", Copying},
		{"the old replica is let go", solo, View{Chosen: true, Processes: has}, "replica c1", Undecided},
		{"the guest is alone, and another host comes first", solo, View{}, "", Undecided},
		{"its replica has ended", func(a *raftstate.Assignment) { protected(a); a.Gone = []raftstate.ProcessID{a.Replica} }, View{}, "", Undecided},
		{"it is here", func(a *raftstate.Assignment) { protected(a); a.Replica = c1 }, View{Preseed: true, Processes: has}, "replica c1", Kept},
		{"it is called off", protected, View{Processes: has}, "abandon c1", Undecided},
		{"and the process has ended", protected, View{}, "", Discarded},
		{"the host is none of the guest's", func(a *raftstate.Assignment) { solo(a); a.Spec.Hosts = []string{"a", "b"} }, View{}, "", Discarded},
	} {
		v := tc.view
		v.Host, v.Exists = "c", true
		v.Guest = guest(func(a *raftstate.Assignment) { a.Spec.Hosts = []string{"a", "c", "b"}; tc.guest(a) })
		if got := Decide(v).text(); got != tc.want || v.PreseedAction() != tc.action {
			t.Errorf("%s: %q, action %d", tc.name, got, v.PreseedAction())
		}
	}
}
