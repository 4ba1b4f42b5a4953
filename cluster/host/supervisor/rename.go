package supervisor

import (
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// After a rename, the supervisor of the former name ends its processes and parks the directory, and that of the new name
// waits for it. Both decide by the owner that the directory records, so it does not matter how many renames a host has
// missed, or where it crashed. A supervisor moves only the directory of its own name.

// renamedOwner returns the guest that owns the directory of a name, if that guest has another name now.
func (h *Host) renamedOwner(name string) (*raftstate.Assignment, error) {
	node := h.node.Load()
	if !node.Aliases().Involve(name) {
		return nil, nil
	}
	created, err := disks.Created(h.Config.GuestDir(name))
	if a, renamed := node.RenamedGuest(created); renamed && a.Guest != name {
		return a, nil
	}
	return nil, err
}

// vacate parks the directory of a name if it is that of a renamed guest, and reports whether it was.
func (h *Host) vacate(name string) (bool, error) {
	owner, err := h.renamedOwner(name)
	if owner == nil {
		return false, err
	}
	if err := disks.Park(h.Config, name, owner.Created); err != nil {
		return true, err
	}
	h.Supervisor(owner.Guest).Wake()
	return true, nil
}

// settleDirectory makes the directory of the supervisor's name that of guest a. It returns false if that has to wait.
// evict is true if the directory and any processes are still those of the name's previous bearer.
func (k *Supervisor) settleDirectory(a raftstate.Assignment) (ready, evict bool) {
	if k.namedAt == a.NamedAt() {
		return true, false
	}
	if slices.ContainsFunc(a.ProcessIDs(), func(p raftstate.ProcessID) bool { return k.Process(p) != nil }) {
		k.namedAt = a.NamedAt() // an earlier daemon has done it, and a failover must not wait for a file system
		return true, false
	}
	owner, err := k.host.renamedOwner(k.Guest)
	if owner != nil {
		return false, true
	}
	if err == nil {
		ready, err = k.host.fetchDirectory(a)
	}
	if err != nil {
		k.SetNote(fmt.Sprintf("the directory of the renamed guest can't be moved: %v", err))
	} else if ready {
		k.namedAt = a.NamedAt()
	}
	return ready, false
}

// fetchDirectory reports whether a guest's directory has its current name, or does not exist.
func (h *Host) fetchDirectory(a raftstate.Assignment) (bool, error) {
	if len(a.Former) == 0 {
		return true, nil
	}
	if created, err := disks.Created(h.Config.GuestDir(a.Guest)); err != nil || created == a.Created {
		return err == nil, err
	}
	for _, name := range a.FormerNames() { // before Unpark, because the directory may be parked in between
		if created, err := disks.Created(h.Config.GuestDir(name)); err != nil {
			return false, err
		} else if created == a.Created {
			h.Supervisor(name).Wake()
			return false, nil
		}
	}
	_, err := disks.Unpark(h.Config, a)
	return err == nil, err
}

// findParked resumes the moves that a crash has interrupted, and sets aside those of deleted guests.
func (h *Host) findParked() {
	for _, created := range disks.Parked(h.Config) {
		if a, exists := h.node.Load().RenamedGuest(created); exists {
			h.Supervisor(a.Guest).Wake()
		} else if err := disks.SetAsideParked(h.Config, created); err != nil {
			h.Log.Error("clean up a deleted guest", zap.Error(err))
		}
	}
}

// hasDirectory reports whether no rename is pending for the directory of the supervisor's name.
func (k *Supervisor) hasDirectory() bool {
	node := k.host.node.Load()
	if node == nil || !node.Aliases().Involve(k.Guest) {
		return true
	}
	a, exists := node.Guest(k.Guest)
	return exists && k.namedAt == a.NamedAt()
}
