package raftstate

import (
	"fmt"
	"slices"
)

// CleanStop records that a protected guest stopped after its replica had acknowledged the final epoch, or that a
// stopped guest's disks are being copied (BeginCopy). In the second case Replica names only a host.
//
// An acknowledgement only proves that the epoch is in the replica's memory. The replica then flushes its disks and
// writes a marker of Term, and its host commits DiskSynced. From then on either host may start the guest.
type CleanStop struct {
	Term    Term      `json:"term"` // the term of the Stop or BeginCopy; 0 if there was none
	Replica ProcessID `json:"replica"`
	Epoch   Epoch     `json:"epoch"` // the final epoch
	Synced  bool      `json:"synced,omitempty"`
}

// SecondDisk returns the host whose disks are as current as those of CurrentDisk, or "" if there is none.
func (a Assignment) SecondDisk() string {
	if !a.CleanStop.Synced {
		return ""
	}
	return a.CleanStop.Replica.Host
}

// BootHost returns the host that should boot a stopped guest: the host of CurrentDisk, unless only SecondDisk is
// eligible. This is only a preference. If members disagree on which host is eligible, the first Start wins.
func (a Assignment) BootHost(eligible func(host string) bool) string {
	if second := a.SecondDisk(); second != "" && !eligible(a.CurrentDisk.Host) && eligible(second) {
		return second
	}
	return a.CurrentDisk.Host
}

// cleanStop returns the CleanStop for a Stop that is about to increment the term.
func cleanStop(a *Assignment, final Epoch) CleanStop {
	if final == 0 || a.Mode != Protected || len(a.Gone) > 0 || !a.Spec.HasWritableDisk() || !primaryDiskCurrent(a) {
		return CleanStop{}
	}
	return CleanStop{Term: a.Term + 1, Replica: a.Replica, Epoch: final}
}

// expireCleanStop clears a CleanStop that no longer holds. It runs after every command, with the spec from before the
// command. Starts, restores and reverts clear it by incrementing the term.
func (a *Assignment) expireCleanStop(before Spec) {
	same := func(x, y DiskSpec) bool {
		return x.SizeBytes == y.SizeBytes && x.ReadOnly == y.ReadOnly && x.Since == y.Since && x.Plug == y.Plug
	}
	c := a.CleanStop
	if c.Term != a.Term || !slices.Contains(a.Spec.Hosts, c.Replica.Host) || !slices.EqualFunc(before.AllDisks(), a.Spec.AllDisks(), same) {
		a.CleanStop = CleanStop{}
	}
}

func diskSynced(a *Assignment, cmd Command) string {
	if c := a.CleanStop; c.Term == 0 || cmd.By != c.Replica || cmd.MarkerTerm != c.Term {
		return fmt.Sprintf("%v was not the replica at a clean stop in term %d", cmd.By, cmd.MarkerTerm)
	}
	a.CleanStop.Synced = true
	if a.CopyTerms > 0 { // the source was marked first, so its loss shows from now on even if the guest never ran
		a.CurrentDisk.Term = a.Term
	}
	return ""
}

// diskChanged leaves only one copy current: the last primary's, or the replica's if the primary's is lost. In the
// latter case the hosts swap places, because the lost disks may only be unmounted. They count again after a DiskSynced.
func diskChanged(a *Assignment, cmd Command) string {
	c, host := a.CleanStop, cmd.By.Host
	if c.Term == 0 || host != a.CurrentDisk.Host && host != c.Replica.Host {
		return fmt.Sprintf("%s has no disks of a clean stop", host)
	}
	if cmd.NoMarker && !c.Synced && host == c.Replica.Host {
		return "" // a host repeats its report until its own log has applied it
	}
	if cmd.NoMarker && c.Synced && host == a.CurrentDisk.Host {
		a.CurrentDisk = DiskCopy{Host: c.Replica.Host, Term: c.Term}
		a.CleanStop.Replica, a.CleanStop.Synced = ProcessID{Host: host}, false
		return ""
	}
	a.CleanStop = CleanStop{}
	return ""
}
