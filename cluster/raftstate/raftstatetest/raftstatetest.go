// Package raftstatetest has assignments of a guest for tests. The guest is g, its hosts are a and b.
package raftstatetest

import "github.com/pollux-ha/pollux/cluster/raftstate"

// ProcessIDs are processes of the guest: two on each of its hosts.
var (
	A1 = raftstate.ProcessID{Host: "a", Incarnation: 1}
	A2 = raftstate.ProcessID{Host: "a", Incarnation: 2}
	B1 = raftstate.ProcessID{Host: "b", Incarnation: 1}
	B2 = raftstate.ProcessID{Host: "b", Incarnation: 2}
)

// Guest is the guest as it was created, to be started on host a, after change has been applied to it.
func Guest(change func(*raftstate.Assignment)) raftstate.Assignment {
	a := raftstate.Assignment{
		Guest: "g", Mode: raftstate.Stopped, Desired: raftstate.DesiredRunning, CurrentDisk: raftstate.DiskCopy{Host: "a"},
		Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}},
	}
	change(&a)
	return a
}

// Solo has A1 run the guest alone, for Guest.
func Solo(a *raftstate.Assignment) {
	a.Term, a.PrimaryTerm, a.Mode, a.Primary = 3, 3, raftstate.Solo, A1
	a.CurrentDisk = raftstate.DiskCopy{Host: "a", Term: 3}
}

// Protected has A1 run the guest, with B1 as its replica, for Guest.
func Protected(a *raftstate.Assignment) {
	Solo(a)
	a.Term, a.Mode, a.Replica = 4, raftstate.Protected, B1
}
