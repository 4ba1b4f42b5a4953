package raftstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// QuarantineKind is the reason why a host is quarantined. Messages call this "kept out".
type QuarantineKind string

const (
	// QuarantineFencing means that another host is about to power it off. Nothing may be assigned to it in the meantime.
	QuarantineFencing QuarantineKind = "fencing"
	// QuarantineFlapping means that the host has repeatedly lost guests through faults. No replica is placed on it until an
	// operator resets it.
	QuarantineFlapping QuarantineKind = "flapping"
	// QuarantineFailing means that the host's hardware shows signs of imminent failure. No replica is placed on it until an
	// operator resets it.
	QuarantineFailing QuarantineKind = "failing"
)

func (k QuarantineKind) valid() bool {
	return k == QuarantineFencing || k == QuarantineFlapping || k == QuarantineFailing
}

// Quarantine is a quarantined host. It can't become a guest's replica, and no guest starts on it while it is being
// fenced. It keeps the roles that it already has, because a quarantine must not stop a guest.
type Quarantine struct {
	Host   string         `json:"host"`
	Kind   QuarantineKind `json:"kind"`
	By     string         `json:"by"` // the host whose daemon requested the quarantine
	Reason string         `json:"reason,omitempty"`
	Since  uint64         `json:"since"` // Raft index
}

// maxQuarantines limits the number of quarantined hosts, and maxReasonBytes the stored length of each reason. A reason
// in a snapshot may be up to maxReasonOverrun bytes longer. Stored before level 2: reasons that were truncated in the
// middle of a character, for each remaining byte of which JSON writes three bytes.
const (
	maxQuarantines   = 1024
	maxReasonBytes   = 512
	maxReasonOverrun = 3 * (utf8.UTFMax - 1)
)

// ShortReason truncates a reason to the stored length, at a character boundary. Proposers call it before proposing.
func ShortReason(text string) string {
	if len(text) <= maxReasonBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxReasonBytes], "")
}

// Quarantines returns the quarantined hosts, sorted by host and kind.
func (s *State) Quarantines() []Quarantine { return slices.Clone(s.quarantines) }

func (s *State) findQuarantine(host string, kind QuarantineKind) (int, bool) {
	return slices.BinarySearchFunc(s.quarantines, Quarantine{Host: host, Kind: kind}, compareQuarantines)
}

func compareQuarantines(a, b Quarantine) int {
	return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Kind, b.Kind))
}

// quarantine quarantines Other.Host at the request of the daemon on By.Host.
func (s *State) quarantine(cmd Command, index uint64) Verdict {
	if v, dup := s.duplicateVerdict(cmd, index); dup {
		if i, found := s.findQuarantine(cmd.Other.Host, cmd.Out); v.Applied && cmd.Out == QuarantineFencing && (!found || s.quarantines[i].By != cmd.By.Host) {
			// The fencing host acts on this verdict, and the target may have been assigned a guest in the meantime.
			v.Applied, v.Reason = false, fmt.Sprintf("it was applied at index %d and has been ended since", v.Index)
		}
		return v
	}
	verdict := func(refused string) Verdict {
		s.recent = appendOutcome(s.recent, outcome{ID: cmd.ID, Kind: cmd.Kind, By: cmd.By, Index: index, Refused: refused}, maxGlobalOutcomes)
		return Verdict{Applied: refused == "", Reason: refused, Index: index}
	}
	host := cmd.Other.Host
	i, already := s.findQuarantine(host, cmd.Out)
	switch {
	case !nameSyntax.MatchString(host) || !nameSyntax.MatchString(cmd.By.Host):
		return verdict(fmt.Sprintf("%q or %q is no host's name", host, cmd.By.Host))
	case !cmd.Out.valid():
		return verdict(fmt.Sprintf("a host can't be kept out for %q", cmd.Out))
	case already && (cmd.Out != QuarantineFencing || s.quarantines[i].By == cmd.By.Host):
		return verdict("") // already in the requested state
	case already:
		return verdict(fmt.Sprintf("%s is fencing %s already", s.quarantines[i].By, host))
	case len(s.quarantines) >= maxQuarantines:
		return verdict("too many hosts are kept out")
	}
	if cmd.Out == QuarantineFencing {
		if why := s.checkFencing(host, cmd.By.Host); why != "" {
			return verdict(why)
		}
	}
	reason := cmd.Reason
	if len(reason) > maxReasonBytes {
		reason = reason[:maxReasonBytes]
	}
	s.quarantines = slices.Insert(s.quarantines, i, Quarantine{Host: host, Kind: cmd.Out, By: cmd.By.Host, Reason: reason, Since: index})
	return verdict("")
}

// checkFencing returns why host must not be powered off, or "". Two hosts that are each the primary of a guest must not
// power each other off, and a host that may still take over a guest is needed.
func (s *State) checkFencing(host, by string) string {
	if host == by {
		return "a host does not fence itself this way"
	}
	if i, found := s.findQuarantine(by, QuarantineFencing); found {
		return fmt.Sprintf("%s is being fenced itself, by %s", by, s.quarantines[i].By)
	}
	for _, a := range s.Guests() {
		switch {
		case a.Runs() && a.Primary.Host == host && !a.IsGone(a.Primary):
			return fmt.Sprintf("%s is the primary of guest %s (term %d)", host, a.Guest, a.Term)
		case a.Mode == Protected && a.Replica.Host == host && !a.IsGone(a.Replica):
			return fmt.Sprintf("%s may take over guest %s (term %d)", host, a.Guest, a.Term)
		}
	}
	return ""
}

// readmit ends a quarantine. A fencing host may end the one that it requested, and an operator may end any.
func (s *State) readmit(cmd Command, index uint64) Verdict {
	if v, dup := s.duplicateVerdict(cmd, index); dup {
		return v
	}
	refused := ""
	i, found := s.findQuarantine(cmd.Other.Host, cmd.Out)
	switch {
	case !found:
		refused = fmt.Sprintf("%s is not kept out for %s", cmd.Other.Host, cmd.Out)
	case cmd.Operator == "" && (cmd.Out != QuarantineFencing || s.quarantines[i].By != cmd.By.Host):
		refused = fmt.Sprintf("%s is kept out for %s by %s; an operator can end that", cmd.Other.Host, cmd.Out, s.quarantines[i].By)
	default:
		s.quarantines = slices.Delete(s.quarantines, i, i+1)
	}
	s.recent = appendOutcome(s.recent, outcome{ID: cmd.ID, Kind: cmd.Kind, By: cmd.By, Index: index, Refused: refused}, maxGlobalOutcomes)
	return Verdict{Applied: refused == "", Reason: refused, Index: index}
}

// duplicateVerdict returns the original verdict if cmd is a duplicate, so that a late duplicate can't undo later commands.
func (s *State) duplicateVerdict(cmd Command, index uint64) (Verdict, bool) {
	m, ok := findOutcome(s.recent, cmd.ID)
	switch {
	case !ok:
		return Verdict{}, false
	case m.Kind != cmd.Kind || m.By != cmd.By:
		return Verdict{Reason: fmt.Sprintf("the ID %s belongs to another command (%s by %v)", cmd.ID, m.Kind, m.By), Index: index}, true
	}
	return Verdict{Applied: m.Refused == "", Reason: m.Refused, Index: m.Index}, true
}

// checkQuarantine returns why a quarantine forbids the command, or "".
func (s *State) checkQuarantine(cmd Command) string {
	find := func(host string, kind QuarantineKind) string {
		if i, found := s.findQuarantine(host, kind); found {
			return fmt.Sprintf("%s is kept out (%s, by %s: %s)", host, kind, s.quarantines[i].By, s.quarantines[i].Reason)
		}
		return ""
	}
	switch cmd.Kind {
	case Protect:
		return cmp.Or(find(cmd.Other.Host, QuarantineFencing), find(cmd.Other.Host, QuarantineFlapping), find(cmd.Other.Host, QuarantineFailing))
	case Start:
		// A flapping or failing host may have the only current disk copy, so it may still start the guest.
		return find(cmd.By.Host, QuarantineFencing)
	}
	return ""
}

// LostBy returns the host that lost the guest through its own fault between two consecutive assignments: its replica
// took over, or it surrendered the guest. It returns "" if the change had another cause.
func LostBy(before, after Assignment) string {
	if before.Guest == after.Guest && before.Created == after.Created && before.Mode == Protected && after.Mode == Solo &&
		after.Primary == before.Replica && after.PrimaryTerm == after.Term && after.Term == before.Term+1 && after.HandedOver != after.Term {
		return before.Primary.Host
	}
	return ""
}

func checkQuarantines(list []Quarantine) error {
	if len(list) > maxQuarantines {
		return fmt.Errorf("%d hosts are kept out, at most %d can be", len(list), maxQuarantines)
	}
	for i, o := range list {
		switch {
		case !nameSyntax.MatchString(o.Host) || !nameSyntax.MatchString(o.By) || !o.Kind.valid() || len(o.Reason) > maxReasonBytes+maxReasonOverrun:
			return fmt.Errorf("%+v is no host that is kept out", o)
		case i > 0 && compareQuarantines(list[i-1], o) >= 0:
			return fmt.Errorf("the hosts that are kept out are not in order at %s", o.Host)
		}
	}
	return nil
}
