package raftstate

import (
	"fmt"
	"slices"
)

// SecondCopyLevel is the cluster level of BeginCopy, of a Start with a mirror, and of a CleanStop at a suspend.
const SecondCopyLevel = 6

// BeginCopy starts a term in which the disks of a stopped guest are copied to Other.Host. That host then reports
// DiskSynced, as after a clean stop. The new term keeps markers of earlier attempts from counting as proof.
const BeginCopy Kind = "begin-copy"

// firstEpoch is the epoch that both processes hold at a mirrored start: their equal disks.
const firstEpoch Epoch = 1

// WantsSecondDisk reports whether a stopped guest's disks should be on another host too. In term 0 that waits for the
// first start, because an operator may still be importing them.
func (a Assignment) WantsSecondDisk() bool {
	return a.Mode == Stopped && (a.Term > 0 || a.Desired == DesiredRunning) && len(a.Spec.Hosts) > 1 && a.Spec.HasWritableDisk()
}

// HasOneCopy reports whether a guest that WantsSecondDisk has current disks on only one host.
func (a Assignment) HasOneCopy() bool {
	return a.WantsSecondDisk() && a.SecondDisk() == "" && len(a.Suspended.ImageHosts()) < 2
}

// OtherDisk returns the host whose disks equal those of host, or "" if there is none.
func (a Assignment) OtherDisk(host string) string {
	switch second := a.SecondDisk(); {
	case second == "":
	case host == second:
		return a.CurrentDisk.Host
	case host == a.CurrentDisk.Host:
		return second
	}
	return ""
}

// AwaitsCopy reports whether a stopped guest's disks may be copied to host in this term.
func (a Assignment) AwaitsCopy(host string) bool {
	return a.CleanStop.Term != 0 && !a.CleanStop.Synced && a.CleanStop.Replica.Host == host && a.CanCopy() == ""
}

// CanCopy returns why the guest's disks can't be copied without running it, or "" if they can.
func (a Assignment) CanCopy() string {
	switch {
	case a.Mode != Stopped:
		return fmt.Sprintf("the guest is %s", a.Mode)
	case a.Suspended.Active():
		return "the guest is suspended"
	case !a.Spec.HasWritableDisk():
		return "the guest has no writable disk"
	case len(a.Unproven) > 0:
		return fmt.Sprintf("%s may hold a newer disk than %s", a.Unproven[len(a.Unproven)-1].ProcessID.Host, a.CurrentDisk.Host)
	}
	return ""
}

// InTerm reports whether the guest is in term t, apart from the terms that BeginCopy has started since.
func (a Assignment) InTerm(t Term) bool { return t <= a.Term && t >= a.Term-a.CopyTerms }

// NeverRan reports whether the guest's disks are as they were created or imported.
func (a Assignment) NeverRan() bool { return a.InTerm(0) }

// StartsMirrored reports whether this term began with a Start that named a mirror.
func (a Assignment) StartsMirrored() bool { return a.Mirrored && a.Term == a.PrimaryTerm }

// Boots reports whether a primary that has just been assigned begins from its disks, and not from memory.
func (a Assignment) Boots() bool {
	return a.BaseTerm == 0 || a.BaseTerm == a.PrimaryTerm || a.Restarts()
}

func beginCopy(a *Assignment, cmd Command, floor Term) string {
	switch to := cmd.Other.Host; {
	case a.CanCopy() != "":
		return a.CanCopy()
	case a.SecondDisk() != "":
		return fmt.Sprintf("%s has current disks already", a.SecondDisk())
	case to == a.CurrentDisk.Host || !slices.Contains(a.Spec.Hosts, to):
		return fmt.Sprintf("%q is not another of the guest's hosts %v", to, a.Spec.Hosts)
	}
	next := max(a.Term, floor) + 1
	a.Term, a.CopyTerms = next, a.CopyTerms+next-a.Term
	a.CleanStop = CleanStop{Term: next, Replica: ProcessID{Host: cmd.Other.Host}}
	return ""
}

// checkMirror returns why the process that a Start names can't be the guest's mirror, or "".
func checkMirror(a *Assignment, cmd Command) string {
	switch m := cmd.Mirror; {
	case m.IsZero():
	case m.Incarnation == 0 || m == a.Primary || m == a.CleanStop.Replica:
		return fmt.Sprintf("%v is not a new process; a mirror needs one", m)
	case m.Host == "" || m.Host != a.OtherDisk(cmd.By.Host) || cmd.AcceptLoss != "":
		return fmt.Sprintf("the disks on %s and %s are not known to be equal", cmd.By.Host, m.Host)
	}
	return ""
}

// installMirror completes a Start that names a mirror. A cold start numbers its epochs in its own term.
func installMirror(a *Assignment, mirror ProcessID) {
	if mirror.IsZero() {
		return
	}
	a.Mode, a.Replica, a.Mirrored, a.Base = Protected, mirror, true, firstEpoch
	if a.BaseTerm == 0 {
		a.BaseTerm = a.Term
	}
}
