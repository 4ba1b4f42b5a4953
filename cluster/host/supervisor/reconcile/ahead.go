package reconcile

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// PreseedAction is what becomes of disks that were copied to a host ahead of a move, if it has any.
type PreseedAction int

const (
	Undecided PreseedAction = iota
	Growing                 // the move is under way
	Kept                    // the host has one of the guest's two copies
	Discarded               // the guest has no use for them
)

// PreseedAction says that. While the guest lacks a replica they stay: they are the quickest way to one.
func (v View) PreseedAction() PreseedAction {
	a := v.Guest
	switch {
	case !v.Exists:
		return Undecided
	case a.Runs() && (a.Primary.Host == v.Host || a.Replica.Host == v.Host):
		return Kept
	case v.Ahead:
		return Growing
	case len(v.Processes) == 0 && (a.Mode == raftstate.Protected && len(a.Gone) == 0 || !slices.Contains(a.Spec.Hosts, v.Host)):
		return Discarded
	}
	return Undecided
}
