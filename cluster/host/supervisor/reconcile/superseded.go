package reconcile

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Superseded reports whether a guest has continued on another host without this host's disk copy. Until then a copy
// that can't be found may be the best one that is left, and its records must be kept for its return.
func Superseded(a raftstate.Assignment, host string) bool {
	replica := a.Mode == raftstate.Protected && a.Replica.Host == host
	return a.Runs() && a.Primary.Host != host && !a.IsGone(a.Primary) && !replica && a.CurrentDisk.Host != host
}
