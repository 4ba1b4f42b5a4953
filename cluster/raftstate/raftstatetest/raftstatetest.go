// Package raftstatetest builds assignments for tests. The guest is named g, and its hosts are a and b.
package raftstatetest

import "github.com/pollux-ha/pollux/cluster/raftstate"

// The guest's processes: two incarnations on each host.
var (
	A1 = raftstate.ProcessID{Host: "a", Incarnation: 1}
	A2 = raftstate.ProcessID{Host: "a", Incarnation: 2}
	B1 = raftstate.ProcessID{Host: "b", Incarnation: 1}
	B2 = raftstate.ProcessID{Host: "b", Incarnation: 2}
)

// Guest returns the assignment of a newly created guest that is to start on host a, after applying change to it.
func Guest(change func(*raftstate.Assignment)) raftstate.Assignment {
	a := raftstate.Assignment{
		Guest: "g", Mode: raftstate.Stopped, Desired: raftstate.DesiredRunning, CurrentDisk: raftstate.DiskCopy{Host: "a"},
		Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}},
	}
	change(&a)
	return a
}

// Solo is an argument for Guest that makes A1 the primary, without a replica.
func Solo(a *raftstate.Assignment) {
	a.Term, a.PrimaryTerm, a.Mode, a.Primary = 3, 3, raftstate.Solo, A1
	a.CurrentDisk = raftstate.DiskCopy{Host: "a", Term: 3}
}

// Protected is an argument for Guest that makes A1 the primary and B1 its replica.
func Protected(a *raftstate.Assignment) {
	Solo(a)
	a.Term, a.Mode, a.Replica = 4, raftstate.Protected, B1
}
