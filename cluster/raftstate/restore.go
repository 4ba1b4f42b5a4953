package raftstate

import (
	"fmt"
	"slices"
)

// Restoration describes a complete set of restored disks, ready on one host, that are to become the guest's disks.
type Restoration struct {
	Host string `json:"host"`
	// DiskBytes are the sizes of Spec.AllDisks for which the disks were restored.
	DiskBytes []uint64 `json:"disk_bytes"`
	// Created distinguishes the guest from a later one of the same name. It is 0 with Create.
	Created uint64 `json:"created,omitempty"`
	// Isolated disconnects the virtual cables of all NICs.
	Isolated bool `json:"isolated,omitempty"`
	// MemoryOf is set if the host also has a memory image that matches the disks. It is the spec of the VM that the
	// image came from. The guest then becomes suspended on that host.
	MemoryOf *Spec `json:"memory_of,omitempty"`
	// AnyOrder lets a new guest start after guests that do not exist yet.
	AnyOrder bool `json:"any_order,omitempty" level:"6"`
}

// AnyOrderLevel is the cluster level of Restoration.AnyOrder.
const AnyOrderLevel = 6

// Restored records a committed restore. From it the host learns that its restored disks were accepted, no matter how
// long the host was down.
type Restored struct {
	ID   string `json:"id"`   // the command's ID
	Term Term   `json:"term"` // the term of the restored disks' marker
}

// DiskBytes returns the sizes of AllDisks.
func (s Spec) DiskBytes() (sizes []uint64) {
	for _, d := range s.AllDisks() {
		sizes = append(sizes, d.SizeBytes)
	}
	return sizes
}

// MayRestore returns why the guest's disks can't be restored on host now, or "" if they can.
func (a Assignment) MayRestore(host string) string {
	switch {
	case slices.ContainsFunc(a.ProcessIDs(), func(p ProcessID) bool { return !a.IsGone(p) }):
		return fmt.Sprintf("the guest is %s; stop it first", a.Mode)
	case a.Desired != DesiredStopped:
		return "the guest is meant to run; stop it first"
	// The restore's own entry would apply these pending changes.
	case len(a.Waiting.AddDisks)+len(a.Waiting.RemoveDisks)+len(a.Waiting.DropDisks) > 0:
		return "other disks wait for the guest, and the restored ones would not be those; take that back first"
	case !slices.Contains(a.Spec.Hosts, host):
		return fmt.Sprintf("%s is not among the guest's hosts %v", host, a.Spec.Hosts)
	}
	return ""
}

// restore makes the restored disks the current ones. They get a new term that no older copy has, so no older copy can
// start from then on, on this host or any other.
func restore(a *Assignment, cmd Command, floor Term) string {
	r := cmd.Restoration
	switch {
	case r == nil || cmd.ID == "":
		return "it names no disks"
	case cmd.Kind != Create && r.Created != a.Created:
		return "the disks are for an earlier guest of this name"
	case !slices.Equal(r.DiskBytes, a.Spec.DiskBytes()):
		return "the guest's disks were changed meanwhile"
	case r.MemoryOf != nil && len(a.Spec.HardwareDifferences(*r.MemoryOf)) > 0:
		return "the guest's hardware was changed meanwhile"
	case cmd.Desired != "" && !cmd.Desired.valid():
		return fmt.Sprintf("a guest can't be desired %q", cmd.Desired)
	}
	if why := a.MayRestore(r.Host); why != "" {
		return why
	}
	a.Term = max(a.Term, floor) + 1
	a.Mode, a.Replica, a.Gone, a.Base, a.BaseTerm = Stopped, ProcessID{}, nil, 0, 0
	a.CurrentDisk, a.Unproven = DiskCopy{Host: r.Host, Term: a.Term}, nil
	a.Rewound, a.Restored = a.Term, Restored{ID: cmd.ID, Term: a.Term}
	if r.MemoryOf != nil {
		a.Suspended = Suspension{Term: a.Term, Hosts: []string{r.Host}}
	}
	if cmd.Desired != "" {
		a.Desired = cmd.Desired
	}
	if r.Isolated {
		for i := range a.Spec.Nets {
			a.Spec.Nets[i].Pulled = true
		}
	}
	return ""
}
