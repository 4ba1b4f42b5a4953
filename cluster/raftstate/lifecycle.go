package raftstate

import (
	"fmt"
	"slices"
)

func (s *State) create(cmd Command, index uint64) Verdict {
	refuse := func(format string, args ...any) Verdict {
		return Verdict{Reason: fmt.Sprintf(format, args...), Index: index}
	}
	if g, ok := s.guests[cmd.Guest]; ok {
		v := Verdict{Assignment: g.Assignment.Clone(), Index: index}
		if m, ok := findOutcome(g.Recent, cmd.ID); ok && m.Kind == Create && m.Index == g.Assignment.Created {
			v.Applied, v.Index = true, m.Index
			return v
		}
		v.Reason = fmt.Sprintf("there is a guest %q already", cmd.Guest)
		return v
	}
	if m, ok := findOutcome(s.recent, cmd.ID); ok {
		return refuse("the ID %s belongs to a %s of guest %q, which has been deleted since", cmd.ID, m.Kind, m.Guest)
	}
	if !ValidGuestName(cmd.Guest) {
		return refuse("%q can't be a guest's name: lower-case letters, digits and hyphens, at most 63, a letter or digit first and last", cmd.Guest)
	}
	if cmd.Spec == nil {
		return refuse("the new guest has no spec")
	}
	if err := cmd.Spec.check(); err != nil {
		return refuse("%v", err)
	}
	after := cmd.Spec.StartAfter
	if r := cmd.Restoration; r != nil && r.AnyOrder {
		after = slices.DeleteFunc(slices.Clone(after), func(name string) bool { return s.guests[name] == nil && name != cmd.Guest })
	}
	if why := s.checkStartAfter(cmd.Guest, after); why != "" {
		return refuse("%s", why)
	}
	desired := cmd.Desired
	if desired == "" {
		desired = DesiredStopped
	}
	if !desired.valid() {
		return refuse("a guest can't be desired %q", cmd.Desired)
	}
	g := &guestRecord{Assignment: Assignment{
		Guest: cmd.Guest, Mode: Stopped, Spec: cmd.Spec.Clone(), Desired: desired, Created: index, Seed: s.newSeed(cmd.Guest, index),
		CurrentDisk: DiskCopy{Host: cmd.Spec.Hosts[0]},
	}}
	if cmd.Restoration != nil {
		g.Assignment.Desired = DesiredStopped
		if why := restore(&g.Assignment, cmd, s.floor); why != "" {
			return refuse("%s", why)
		}
	}
	g.Recent = appendOutcome(nil, outcome{ID: cmd.ID, Kind: Create, Guest: cmd.Guest, Index: index}, maxGuestOutcomes)
	// The Create's ID is also kept here, because many later commands can push it out of Recent. Otherwise a late
	// duplicate could bring a deleted guest back.
	s.recent = appendOutcome(s.recent, outcome{ID: cmd.ID, Kind: Create, Guest: cmd.Guest, Index: index}, maxGlobalOutcomes)
	s.guests[cmd.Guest] = g
	return Verdict{Applied: true, Assignment: g.Assignment.Clone(), Index: index}
}

func (s *State) delete(cmd Command, index uint64) Verdict {
	g, ok := s.guests[cmd.Guest]
	if m, dup := findOutcome(s.recent, cmd.ID); dup && m.Kind == Delete && m.Guest == cmd.Guest {
		if ok {
			return Verdict{Reason: fmt.Sprintf("it was applied at index %d; the guest %q is a later one", m.Index, cmd.Guest), Assignment: g.Assignment.Clone(), Index: index}
		}
		return Verdict{Applied: true, Index: m.Index}
	}
	if !ok {
		return Verdict{Reason: fmt.Sprintf("there is no guest %q", cmd.Guest), Index: index}
	}
	a := &g.Assignment
	refuse := func(format string, args ...any) Verdict {
		return Verdict{Reason: fmt.Sprintf(format, args...), Assignment: a.Clone(), Index: index}
	}
	if cmd.Term != 0 && !a.InTerm(cmd.Term) {
		return refuse("it names term %d, the guest is at term %d", cmd.Term, a.Term)
	}
	// If every process that could stop the guest has exited, it is enough that the desired state is stopped.
	if slices.ContainsFunc(a.ProcessIDs(), func(p ProcessID) bool { return !a.IsGone(p) }) || a.Runs() && a.Desired != DesiredStopped {
		return refuse("the guest is %s; stop it first", a.Mode)
	}
	s.floor = max(s.floor, a.Term)
	delete(s.guests, cmd.Guest)
	s.rememberNames(a)
	s.recent = appendOutcome(s.recent, outcome{ID: cmd.ID, Kind: Delete, Guest: cmd.Guest, Index: index, Term: a.Term}, maxGlobalOutcomes)
	return Verdict{Applied: true, Assignment: a.Clone(), Index: index}
}

func setDesired(a *Assignment, cmd Command) string {
	if !cmd.Desired.valid() {
		return fmt.Sprintf("a guest can't be desired %q", cmd.Desired)
	}
	if why := a.CanReboot(); cmd.Reboot && why != "" {
		return why
	}
	a.Reboot = a.Reboot || cmd.Reboot
	a.Desired, a.Suspended.ResumeOn = cmd.Desired, ""
	a.Halted = ""
	return ""
}

// setCPU changes the guest's CPU model. A running guest can't change it, and a process that is waiting to start the
// guest already has the old one. So the guest must be stopped, and not about to start.
func setCPU(a *Assignment, cmd Command) string {
	switch {
	case a.Mode != Stopped:
		return fmt.Sprintf("the guest is %s; stop it first", a.Mode)
	case a.Desired != DesiredStopped:
		return "the guest is about to start; stop it first"
	case a.Suspended.Active():
		return a.HardwareLocked()
	case cmd.CPU == nil:
		return "it names no CPU"
	}
	if err := cmd.CPU.check(); err != nil {
		return err.Error()
	}
	a.Spec.CPU = *cmd.CPU
	return ""
}

// start applies a cold start. The disk copy must be proven current, unless an operator accepts the loss.
func start(a *Assignment, cmd Command, floor Term) string {
	by := cmd.By
	withoutMirror := cmd.WithoutMirror && a.CanStartWithoutMirror(by.Host) && checkDiskCurrent(a, by.Host, cmd.MarkerTerm) == ""
	switch {
	case by.Host == "" || by.Incarnation == 0:
		return "it does not name the process that is to run the guest"
	case !slices.Contains(a.Spec.Hosts, by.Host):
		return fmt.Sprintf("%s is not among the guest's hosts %v", by.Host, a.Spec.Hosts)
	case by == a.Primary || by == a.Replica:
		return fmt.Sprintf("%v is not a new process; a cold start needs one", by)
	case a.Runs() && !a.IsGone(a.Primary):
		return fmt.Sprintf("the primary %v may still run the guest; its host, or an operator for it, must say first that it is gone", a.Primary)
	case a.Mode == Protected && !a.IsGone(a.Replica) && !withoutMirror:
		return fmt.Sprintf("the replica %v may still hold the guest's memory and is to take over; its host, or an operator for it, must say first that it is gone", a.Replica)
	case checkMirror(a, cmd) != "":
		return checkMirror(a, cmd)
	case a.Suspended.Active() || cmd.Resume:
		return resume(a, cmd)
	}
	unproven := checkDiskCurrent(a, by.Host, cmd.MarkerTerm)
	if unproven != "" && cmd.AcceptLoss == "" {
		return unproven
	}
	if unproven != "" && cmd.Operator == "" {
		return "the order to accept a loss does not name the operator who gives it"
	}
	if unproven == "" {
		a.CurrentDisk = DiskCopy{Host: by.Host, Term: cmd.MarkerTerm}
		a.Unproven = nil
	} else {
		keepProven(a, by.Host, cmd.MarkerTerm)
	}
	a.Term = max(a.Term, floor)
	installPrimary(a, by)
	if unproven != "" {
		a.Rewound = a.Term
	}
	a.Mode, a.Replica = Solo, ProcessID{}
	a.Base, a.BaseTerm = 0, 0
	installMirror(a, cmd.Mirror)
	return ""
}

// keepProven records what a host's marker proves when an operator forces a start on a host that was not the last
// primary. The start replaces the host's old claim with a new one, whose marker may never be written. Without this
// record, an older copy could then be mistaken for the current one.
func keepProven(a *Assignment, host string, marker Term) {
	i := slices.IndexFunc(a.Unproven, func(c Claim) bool { return c.ProcessID.Host == host })
	if i < 0 || marker < a.Unproven[i].Term || marker > a.Term {
		return
	}
	a.CurrentDisk = DiskCopy{Host: host, Term: marker}
	a.Unproven = slices.Delete(a.Unproven, 0, i+1)
}

// checkDiskCurrent returns "" if the host's disk copy, with a durable marker of the given term, is known to be current.
// Otherwise it returns why not.
func checkDiskCurrent(a *Assignment, host string, marker Term) string {
	if !a.Spec.HasWritableDisk() {
		return ""
	}
	if marker > a.Term {
		return fmt.Sprintf("the disk on %s bears a marker of term %d, the guest is at term %d: it is not this guest's disk, or Raft's log was lost", host, marker, a.Term)
	}
	for _, c := range slices.Backward(a.Unproven) {
		if c.ProcessID.Host != host {
			return fmt.Sprintf("%s was primary from term %d on and may hold a newer disk; it must say first that it has no durable marker", c.ProcessID.Host, c.Term)
		}
		if marker >= c.Term {
			return ""
		}
		// The host's marker predates this claim, so its disk holds nothing from that time as primary.
	}
	if host == a.SecondDisk() && marker == a.CleanStop.Term {
		return ""
	}
	if a.CurrentDisk.Host != host {
		return fmt.Sprintf("the current disk is on %s (term %d)", a.CurrentDisk.Host, a.CurrentDisk.Term)
	}
	if marker < a.CurrentDisk.Term {
		return fmt.Sprintf("the disk on %s bears a marker of term %d; the current one bears %d: it was replaced or restored from an old copy", host, marker, a.CurrentDisk.Term)
	}
	return ""
}

// stop stops the guest. The command comes from the primary. If no process that could hold the guest's memory is left,
// the primary's host sends it on the primary's behalf.
func stop(a *Assignment, cmd Command) string {
	switch {
	case !a.Runs():
		return fmt.Sprintf("the guest is %s", a.Mode)
	case cmd.By != a.Primary:
		return fmt.Sprintf("%v is not the primary, %v is", cmd.By, a.Primary)
	case a.IsGone(a.Primary) && a.Mode == Protected && !a.IsGone(a.Replica):
		return fmt.Sprintf("the primary %v is gone and the replica %v is to take over; stop the guest then", a.Primary, a.Replica)
	}
	desired := cmd.Desired
	if desired == "" {
		desired = DesiredStopped
	}
	if !desired.valid() {
		return fmt.Sprintf("a guest can't be desired %q", cmd.Desired)
	}
	if cmd.Suspend {
		a.Suspended, a.CleanStop = suspension(a), cleanStop(a, cmd.SuspendEpoch)
	} else {
		a.CleanStop = cleanStop(a, cmd.FinalEpoch)
	}
	if a.Reboot && !cmd.Suspend {
		desired = DesiredRunning
	} else if cmd.Halt != "" && a.Desired == DesiredRunning { // a stop request that was committed first wins
		a.Halted = cmd.Halt
		if cmd.Halt == HaltPoweroff && a.Spec.OnPoweroff == PoweroffRestart {
			desired = DesiredRunning
		}
	}
	a.Term++
	a.Mode, a.Replica, a.Gone = Stopped, ProcessID{}, nil
	a.Base, a.BaseTerm = 0, 0
	a.Desired = desired
	return ""
}

// installPrimary increments the term and makes p the primary. CurrentDisk does not change until p commits a Mark.
func installPrimary(a *Assignment, p ProcessID) {
	a.Term++
	a.Primary, a.PrimaryTerm, a.Gone = p, a.Term, nil
	if len(a.Unproven) == 0 && a.CurrentDisk.Host == p.Host {
		return
	}
	if n := len(a.Unproven); n > 0 && a.Unproven[n-1].ProcessID.Host == p.Host {
		// The same host is primary twice in a row, so a marker from either time is proof.
		a.Unproven[n-1].ProcessID = p
		return
	}
	// A host has one disk copy, so it has one claim. Keep the later claim, which requires the newer marker.
	a.Unproven = slices.DeleteFunc(a.Unproven, func(c Claim) bool { return c.ProcessID.Host == p.Host })
	a.Unproven = append(a.Unproven, Claim{ProcessID: p, Term: a.Term})
}
