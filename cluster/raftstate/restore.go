package raftstate

import (
	"fmt"
	"slices"
)

// Restoration says that a host has whole disks ready which are to be a guest's from now on.
type Restoration struct {
	Host string `json:"host"`
	// DiskBytes are the sizes of Spec.AllDisks for which they were made.
	DiskBytes []uint64 `json:"disk_bytes"`
	// Created tells the guest from a later one of its name. It is 0 with Create.
	Created uint64 `json:"created,omitempty"`
	// Isolated pulls the cables of all network cards.
	Isolated bool `json:"isolated,omitempty"`
	// MemoryOf says that the host has a memory that goes with the disks, and of which machine. The guest is suspended there then.
	MemoryOf *Spec `json:"memory_of,omitempty"`
	// AnyOrder lets a new guest start after guests that do not exist yet.
	AnyOrder bool `json:"any_order,omitempty" level:"6"`
}

// AnyOrderLevel is the cluster level of Restoration.AnyOrder.
const AnyOrderLevel = 6

// Restored is a restore that was decided. Its host learns by it that its disks are wanted, however long it was away.
type Restored struct {
	ID   string `json:"id"`   // of the command
	Term Term   `json:"term"` // which the marker of the restored disks bears
}

// DiskBytes are the sizes of AllDisks.
func (s Spec) DiskBytes() (sizes []uint64) {
	for _, d := range s.AllDisks() {
		sizes = append(sizes, d.SizeBytes)
	}
	return sizes
}

// MayRestore says why a guest can't get other disks on a host now; "": it can.
func (a Assignment) MayRestore(host string) string {
	switch {
	case slices.ContainsFunc(a.Parties(), func(p Party) bool { return !a.IsGone(p) }):
		return fmt.Sprintf("the guest is %s; stop it first", a.Mode)
	case a.Desired != DesiredStopped:
		return "the guest is meant to run; stop it first"
	case len(a.Waiting.AddDisks)+len(a.Waiting.RemoveDisks)+len(a.Waiting.DropDisks) > 0: // it would get them with this very entry
		return "other disks wait for the guest, and the restored ones would not be those; take that back first"
	case !slices.Contains(a.Spec.Hosts, host):
		return fmt.Sprintf("%s is not among the guest's hosts %v", host, a.Spec.Hosts)
	}
	return ""
}

// restore makes the disks that a host has ready the current ones. They get a term of their own, which no older copy bears: from here on none of
// those starts, on that host or on another one.
func restore(a *Assignment, cmd Command, floor Term) string {
	r := cmd.Restoration
	switch {
	case r == nil || cmd.ID == "":
		return "it names no disks"
	case cmd.Kind != Create && r.Created != a.Created:
		return "the disks are for an earlier guest of this name"
	case !slices.Equal(r.DiskBytes, a.Spec.DiskBytes()):
		return "the guest's disks were changed meanwhile"
	case r.MemoryOf != nil && len(a.Spec.Unlike(*r.MemoryOf)) > 0:
		return "the guest's hardware was changed meanwhile"
	case cmd.Desired != "" && !cmd.Desired.valid():
		return fmt.Sprintf("a guest can't be desired %q", cmd.Desired)
	}
	if why := a.MayRestore(r.Host); why != "" {
		return why
	}
	a.Term = max(a.Term, floor) + 1
	a.Mode, a.Replica, a.Gone, a.Base, a.BaseTerm = Stopped, Party{}, nil, 0, 0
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
