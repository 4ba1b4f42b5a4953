package raftstate

import (
	"fmt"
)

// Apply applies one committed command. It is deterministic and handles any input: an invalid command is rejected.
func (s *State) Apply(cmd Command, index uint64) Verdict {
	s.index = index
	switch cmd.Kind {
	case NoOp:
		return Verdict{Applied: true, Index: index}
	case Create:
		return s.create(cmd, index)
	case Delete:
		return s.delete(cmd, index)
	case Rename:
		return s.rename(cmd, index)
	case QuarantineHost:
		return s.quarantine(cmd, index)
	case Readmit:
		return s.readmit(cmd, index)
	}
	g, ok := s.guests[cmd.Guest]
	if !ok {
		return Verdict{Reason: fmt.Sprintf("there is no guest %q", cmd.Guest), Index: index}
	}
	verdict := func(refused string, at uint64) Verdict {
		return Verdict{Applied: refused == "", Reason: refused, Assignment: g.Assignment.Clone(), Index: at}
	}
	if m, ok := findOutcome(g.Recent, cmd.ID); ok {
		return verdict(checkDuplicate(m, cmd, &g.Assignment), m.Index)
	}
	a := g.Assignment.Clone()
	refused := s.checkQuarantine(cmd)
	if refused == "" && cmd.Kind == SetAfter {
		refused = s.checkStartAfter(cmd.Guest, cmd.StartAfter)
	}
	if refused == "" {
		refused = applyToGuest(&a, cmd, s.floor)
	}
	if refused == "" {
		if a.Suspended.Term != a.Term { // any new term makes the saved memory stale
			a.Suspended = Suspension{}
		}
		a.Mirrored = a.Mirrored && a.Mode == Protected
		a.applyPending()
		a.endReboot(cmd.Kind, g.Assignment.Restarted)
		if a.Term != g.Assignment.Term && cmd.Kind != BeginCopy {
			if a.CopyTerms = 0; cmd.Kind != Stop {
				a.Halted = ""
			}
		}
		a.expireCleanStop(g.Assignment.Spec)
		g.Assignment = a
	}
	if isDeduplicated(cmd.Kind) {
		g.Recent = appendOutcome(g.Recent, outcome{
			ID: cmd.ID, Kind: cmd.Kind, Guest: cmd.Guest, By: cmd.By, Index: index, Term: g.Assignment.Term, Refused: refused,
		}, maxGuestOutcomes)
	}
	return verdict(refused, index)
}

// isDeduplicated reports whether commands of kind k are deduplicated by ID. The other kinds report facts, so they may be
// repeated and are evaluated each time.
func isDeduplicated(k Kind) bool {
	switch k {
	case Mark, Disclaim, Confirm, SetClock, Plug:
		return false
	}
	return true
}

// checkDuplicate evaluates a duplicate command. A rejected command stays rejected. An applied one counts as applied
// only while the state is still its result.
func checkDuplicate(m outcome, cmd Command, a *Assignment) string {
	switch {
	case m.Kind != cmd.Kind || m.By != cmd.By:
		return fmt.Sprintf("the ID %s belongs to another command (%s by %v)", cmd.ID, m.Kind, m.By)
	case m.Refused != "":
		return m.Refused
	case cmd.Kind == SetDesired && cmd.Desired != a.Desired, cmd.Kind != SetDesired && !a.InTerm(m.Term),
		cmd.Kind.IsSetting() && !settings[cmd.Kind].inEffect(a, cmd):
		return fmt.Sprintf("it was applied at index %d and has been superseded since (term %d)", m.Index, a.Term)
	}
	return ""
}

// applyToGuest applies a command to an existing guest's assignment, or returns why it is rejected.
func applyToGuest(a *Assignment, cmd Command, floor Term) (refused string) {
	// A SetDesired without a term is valid in any term. A command with a term is valid only in that term.
	if cmd.Kind == SetDesired && cmd.Term == 0 {
		return setDesired(a, cmd)
	}
	// An operator's command does not fail because a copy has begun in the background.
	operators := cmd.Kind.IsSetting() || cmd.Kind == SetDesired || cmd.Kind == RestoreDisks
	if cmd.Term != a.Term && !(operators && a.InTerm(cmd.Term)) {
		return fmt.Sprintf("it names term %d, the guest is at term %d (%s, primary %v)", cmd.Term, a.Term, a.Mode, a.Primary)
	}
	if s, ok := settings[cmd.Kind]; ok {
		if refused := a.checkRevision(cmd); refused != "" {
			return refused
		}
		return s.apply(a, cmd)
	}
	switch cmd.Kind {
	case SetDesired:
		return setDesired(a, cmd)
	case DiskSynced:
		return diskSynced(a, cmd)
	case BeginCopy:
		return beginCopy(a, cmd, floor)
	case DiskChanged:
		return diskChanged(a, cmd)
	case SetClock:
		return setClock(a, cmd)
	case Plug:
		return plug(a, cmd)
	case RestoreDisks:
		return restore(a, cmd, floor)
	case Suspend:
		return a.CanSuspend()
	case Saved:
		return saved(a, cmd)
	case ImageLost:
		return imageLost(a, cmd)
	case Resume:
		return requestResume(a, cmd)
	case Discard:
		return discard(a)
	case Start:
		return start(a, cmd, floor)
	case Stop:
		return stop(a, cmd)
	case Protect:
		return protect(a, cmd)
	case DropMemory:
		return dropMemory(a, cmd)
	case ProtectMemory:
		return protectMemory(a, cmd)
	case Promote:
		return promote(a, cmd)
	case GoSolo:
		return goSolo(a, cmd)
	case Surrender:
		return surrender(a, cmd)
	case Switchover:
		return switchover(a, cmd)
	case Cancel:
		return cancel(a, cmd)
	case Mark:
		return mark(a, cmd)
	case Disclaim:
		return disclaim(a, cmd)
	case Confirm:
		return requirePrimary(a, cmd)
	}
	return fmt.Sprintf("there is no command %q", cmd.Kind)
}

// requirePrimary rejects a command unless it comes from the live primary of a running guest.
func requirePrimary(a *Assignment, cmd Command) string {
	switch {
	case !a.Runs():
		return fmt.Sprintf("the guest is %s", a.Mode)
	case cmd.By != a.Primary || cmd.By.IsZero():
		return fmt.Sprintf("%v is not the primary, %v is", cmd.By, a.Primary)
	case a.IsGone(cmd.By):
		return fmt.Sprintf("%v is recorded as gone", cmd.By)
	}
	return ""
}

// requireProtectedPrimary rejects a command unless it comes from the live primary of a protected guest.
func requireProtectedPrimary(a *Assignment, cmd Command) string {
	if r := requirePrimary(a, cmd); r != "" {
		return r
	}
	if a.Mode != Protected {
		return fmt.Sprintf("the guest is %s, no replica is entitled to anything", a.Mode)
	}
	return ""
}
