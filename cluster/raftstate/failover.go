package raftstate

import (
	"fmt"
	"slices"
)

// protect assigns a replica that has all state up to the end of the command's epoch.
func protect(a *Assignment, cmd Command) string {
	if r := requirePrimary(a, cmd); r != "" {
		return r
	}
	other := cmd.Other
	switch {
	case a.Mode != Solo:
		return fmt.Sprintf("the guest is %s by %v", a.Mode, a.Replica)
	case other.Host == "" || other.Incarnation == 0:
		return "it does not name the replica's process"
	case other.Host == a.Primary.Host:
		return fmt.Sprintf("%v is on the primary's own host", other)
	case !slices.Contains(a.Spec.Hosts, other.Host):
		return fmt.Sprintf("%s is not among the guest's hosts %v", other.Host, a.Spec.Hosts)
	case !primaryDiskCurrent(a):
		// The replica's disk is about to become a copy of the primary's. If it were still recorded as current, a later
		// cold start would trust whatever an interrupted sync left on it.
		return fmt.Sprintf("the primary's disk on %s is not marked as the current one yet (%s is)", a.Primary.Host, a.CurrentDisk.Host)
	case cmd.EpochTerm > a.Term:
		return fmt.Sprintf("epoch %d is said to be of term %d, the guest is at term %d", cmd.Epoch, cmd.EpochTerm, a.Term)
	}
	a.Term++
	a.Mode, a.Replica, a.Mirrored = Protected, other, cmd.Mirrored
	a.Base, a.BaseTerm = cmd.Epoch, epochTerm(cmd)
	return ""
}

// primaryDiskCurrent reports whether the primary's disk copy is current and no other copy can be newer.
func primaryDiskCurrent(a *Assignment) bool {
	return !a.Spec.HasWritableDisk() || len(a.Unproven) == 0 && a.CurrentDisk.Host == a.Primary.Host
}

// promote applies a failover. Only the assigned replica may take over, and only from an epoch that is not older than
// Base.
func promote(a *Assignment, cmd Command) string {
	switch {
	case a.Mode != Protected:
		return fmt.Sprintf("the guest is %s, no replica is entitled to take over", a.Mode)
	case cmd.By != a.Replica || cmd.By.IsZero():
		return fmt.Sprintf("%v is not the replica, %v is", cmd.By, a.Replica)
	case a.IsGone(cmd.By):
		return fmt.Sprintf("%v is recorded as gone", cmd.By)
	}
	numbering := cmd.EpochTerm
	if numbering == 0 {
		numbering = a.BaseTerm
	}
	switch {
	case numbering > a.Term:
		return fmt.Sprintf("epoch %d is said to be of term %d, the guest is at term %d", cmd.Epoch, numbering, a.Term)
	case numbering < a.BaseTerm, numbering == a.BaseTerm && cmd.Epoch < a.Base:
		return fmt.Sprintf("epoch %d (term %d) is older than epoch %d (term %d), from which on it may take over", cmd.Epoch, numbering, a.Base, a.BaseTerm)
	}
	failOver(a)
	a.Base, a.BaseTerm = cmd.Epoch, numbering
	return ""
}

// goSolo revokes the replica's right to take over. In mode Solo it only increments the term, so that every earlier
// proposal is rejected.
func goSolo(a *Assignment, cmd Command) string {
	if r := requirePrimary(a, cmd); r != "" {
		return r
	}
	a.Term++
	a.Mode, a.Replica, a.Gone = Solo, ProcessID{}, nil
	a.Base, a.BaseTerm = 0, 0
	return ""
}

// surrender hands the guest to the replica.
func surrender(a *Assignment, cmd Command) string {
	if r := requireProtectedPrimary(a, cmd); r != "" {
		return r
	}
	if a.IsGone(a.Replica) {
		return fmt.Sprintf("the replica %v is gone, nobody could go on", a.Replica)
	}
	if failOver(a); cmd.Planned {
		a.HandedOver = a.PrimaryTerm
	}
	return ""
}

// switchover swaps the roles of the primary and the replica. Both hold the final epoch.
func switchover(a *Assignment, cmd Command) string {
	if r := requireProtectedPrimary(a, cmd); r != "" {
		return r
	}
	switch {
	case a.Mirrored:
		return "the replica holds only the disks: the memory has to be copied first"
	case a.IsGone(a.Replica):
		return fmt.Sprintf("the replica %v is gone, nobody could go on", a.Replica)
	case !primaryDiskCurrent(a):
		return fmt.Sprintf("the primary's disk on %s is not marked as the current one yet", a.Primary.Host)
	case cmd.EpochTerm > a.Term:
		return fmt.Sprintf("epoch %d is said to be of term %d, the guest is at term %d", cmd.Epoch, cmd.EpochTerm, a.Term)
	}
	old := a.Primary
	base := epochTerm(cmd)
	installPrimary(a, a.Replica)
	a.Replica = old
	a.Base, a.BaseTerm = cmd.Epoch, base
	return ""
}

// cancel aborts a switchover whose outcome is unknown. It increments the term, so that no duplicate of the Switchover
// can be applied later.
func cancel(a *Assignment, cmd Command) string {
	if r := requireProtectedPrimary(a, cmd); r != "" {
		return r
	}
	a.Term++
	return ""
}

// mark makes the primary's disk the current one.
func mark(a *Assignment, cmd Command) string {
	if r := requirePrimary(a, cmd); r != "" {
		return r
	}
	// The marker was written in PrimaryTerm or a later term. The command does not say which, so only PrimaryTerm is proven.
	a.CurrentDisk = DiskCopy{Host: a.Primary.Host, Term: a.PrimaryTerm}
	a.Unproven = nil
	return ""
}

// disclaim records that a process has exited, as reported by its own host or by an operator.
func disclaim(a *Assignment, cmd Command) string {
	by := cmd.By
	isAssigned := a.Runs() && !by.IsZero() && (by == a.Primary || by == a.Replica)
	claim := slices.IndexFunc(a.Unproven, func(c Claim) bool { return c.ProcessID == by })
	switch {
	case cmd.NoMarker && cmd.Operator != "":
		return "only a host itself knows whether its disk bears a marker"
	case !isAssigned && (claim < 0 || !cmd.NoMarker):
		return fmt.Sprintf("%v is no party of the guest (primary %v, replica %v)", by, a.Primary, a.Replica)
	}
	if isAssigned && !a.IsGone(by) {
		a.Gone = append(a.Gone, by)
	}
	if cmd.NoMarker && claim >= 0 {
		a.Unproven = slices.Delete(a.Unproven, claim, claim+1)
	}
	return ""
}

func epochTerm(cmd Command) Term {
	if cmd.EpochTerm != 0 {
		return cmd.EpochTerm
	}
	return cmd.Term
}
