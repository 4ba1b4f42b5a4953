package reconcile

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// hasCleanStop reports whether this host's disks are as the guest's clean stop left them.
func (v View) hasCleanStop() bool {
	d := v.Disk
	return d.State == "current" && d.Term == v.Guest.CleanStop.Term && !d.Lost && !d.Modified
}

// missedCleanStop reports whether the last primary exited without its marker, and so may have lost unflushed writes.
// A suspended guest's memory image decides instead which disks count.
func (v View) missedCleanStop() bool {
	a := v.Guest
	return v.Disk.Term < a.CleanStop.Term && !v.isAlive(a.Primary) && !a.Suspended.Active()
}

// diskReports returns the commands that report on this host's disks after a clean stop.
func (v View) diskReports() []raftstate.Command {
	a, stop := v.Guest, v.Guest.CleanStop
	if stop.Term == 0 {
		return nil
	}
	first, second := v.Host == a.CurrentDisk.Host, v.Host == stop.Replica.Host
	c := raftstate.Command{Kind: raftstate.DiskChanged, Guest: a.Guest, Term: a.Term, By: raftstate.ProcessID{Host: v.Host}}
	switch {
	case v.Disk.ReadError != "" && (!first || a.Desired != raftstate.DesiredRunning): // the error may be transient, and no start is waiting
		return nil
	case second && !stop.Synced && v.hasCleanStop():
		c.Kind, c.By, c.MarkerTerm = raftstate.DiskSynced, stop.Replica, v.Disk.Term
	case first && v.Disk.Modified, second && stop.Synced && !v.hasCleanStop():
	case first && stop.Synced && (v.StartBlocker() != "" || v.missedCleanStop()):
		c.NoMarker = true
	default:
		return nil
	}
	return []raftstate.Command{c}
}

// deferReason returns why this host leaves the start to the other host with current disks, or "" if it does not.
func (v View) deferReason() string {
	if booter := cmp.Or(v.Booter, v.Guest.CurrentDisk.Host); v.Guest.SecondDisk() != "" && booter != v.Host {
		return booter + " starts it"
	}
	return ""
}
