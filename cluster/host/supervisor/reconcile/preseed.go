package reconcile

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// PreseedAction is what to do with disks that were preseeded on a host for a move, if it has any.
type PreseedAction int

const (
	Undecided PreseedAction = iota
	Copying                 // the move is in progress
	Kept                    // the host has one of the guest's two copies
	Discarded               // the guest no longer needs them
)

// PreseedAction returns what to do with preseeded disks. While the guest lacks a replica they stay, because they are
// the quickest way to get one.
func (v View) PreseedAction() PreseedAction {
	a := v.Guest
	switch {
	case !v.Exists:
		return Undecided
	case a.Runs() && (a.Primary.Host == v.Host || a.Replica.Host == v.Host):
		return Kept
	case v.Preseed:
		return Copying
	case len(v.Processes) == 0 && (a.Mode == raftstate.Protected && len(a.Gone) == 0 || !slices.Contains(a.Spec.Hosts, v.Host)):
		return Discarded
	}
	return Undecided
}
