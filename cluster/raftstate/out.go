package raftstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// QuarantineKind is the reason why a host is quarantined. Messages call this "kept out".
type OutKind string

const (
	// OutFencing means that another host is about to power it off. Nothing may be assigned to it in the meantime.
	OutFencing OutKind = "fencing"
	// OutFlapping means that the host has repeatedly lost guests through faults. No replica is placed on it until an
	// operator resets it.
	OutFlapping OutKind = "flapping"
	// OutFailing means that the host's hardware shows signs of imminent failure. No replica is placed on it until an
	// operator resets it.
	OutFailing OutKind = "failing"
)

func (k OutKind) valid() bool { return k == OutFencing || k == OutFlapping || k == OutFailing }

// Out is a quarantined host. It can't become a guest's replica, and no guest starts on it while it is being fenced. It
// keeps the roles that it already has, because a quarantine must not stop a guest.
type Out struct {
	Host   string  `json:"host"`
	Kind   OutKind `json:"kind"`
	By     string  `json:"by"` // the host whose daemon requested the quarantine
	Reason string  `json:"reason,omitempty"`
	Since  uint64  `json:"since"` // Raft index
}

// maxQuarantines limits the number of quarantined hosts, and maxReasonBytes the stored length of each reason. A reason
// in a snapshot may be up to maxReasonOverrun bytes longer. Stored before level 2: reasons that were truncated in the
// middle of a character, for each remaining byte of which JSON writes three bytes.
const (
	outMax    = 1024
	reasonMax = 512
	brokenMax = 3 * (utf8.UTFMax - 1)
)

// ShortReason truncates a reason to the stored length, at a character boundary. Proposers call it before proposing.
func ShortReason(text string) string {
	if len(text) <= reasonMax {
		return text
	}
	return strings.ToValidUTF8(text[:reasonMax], "")
}

// Out returns the quarantined hosts, sorted by host and kind.
func (s *State) Out() []Out { return slices.Clone(s.out) }

func (s *State) findOut(host string, kind OutKind) (int, bool) {
	return slices.BinarySearchFunc(s.out, Out{Host: host, Kind: kind}, compareOut)
}

func compareOut(a, b Out) int {
	return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Kind, b.Kind))
}

// keepOut quarantines Other.Host at the request of the daemon on By.Host.
func (s *State) keepOut(cmd Command, index uint64) Verdict {
	if v, dup := s.toldOfOut(cmd, index); dup {
		if i, out := s.findOut(cmd.Other.Host, cmd.Out); v.Applied && cmd.Out == OutFencing && (!out || s.out[i].By != cmd.By.Host) {
			// The fencing host acts on this verdict, and the target may have been assigned a guest in the meantime.
			v.Applied, v.Reason = false, fmt.Sprintf("it was applied at index %d and has been ended since", v.Index)
		}
		return v
	}
	verdict := func(refused string) Verdict {
		s.lives = remember(s.lives, memory{ID: cmd.ID, Kind: cmd.Kind, By: cmd.By, Index: index, Refused: refused}, livesMax)
		return Verdict{Applied: refused == "", Reason: refused, Index: index}
	}
	host := cmd.Other.Host
	i, already := s.findOut(host, cmd.Out)
	switch {
	case !nameSyntax.MatchString(host) || !nameSyntax.MatchString(cmd.By.Host):
		return verdict(fmt.Sprintf("%q or %q is no host's name", host, cmd.By.Host))
	case !cmd.Out.valid():
		return verdict(fmt.Sprintf("a host can't be kept out for %q", cmd.Out))
	case already && (cmd.Out != OutFencing || s.out[i].By == cmd.By.Host):
		return verdict("") // already in the requested state
	case already:
		return verdict(fmt.Sprintf("%s is fencing %s already", s.out[i].By, host))
	case len(s.out) >= outMax:
		return verdict("too many hosts are kept out")
	}
	if cmd.Out == OutFencing {
		if why := s.notToFence(host, cmd.By.Host); why != "" {
			return verdict(why)
		}
	}
	reason := cmd.Reason
	if len(reason) > reasonMax {
		reason = reason[:reasonMax]
	}
	s.out = slices.Insert(s.out, i, Out{Host: host, Kind: cmd.Out, By: cmd.By.Host, Reason: reason, Since: index})
	return verdict("")
}

// notToFence returns why host must not be powered off, or "". Two hosts that are each the primary of a guest must not
// power each other off, and a host that may still take over a guest is needed.
func (s *State) notToFence(host, by string) string {
	if host == by {
		return "a host does not fence itself this way"
	}
	if i, out := s.findOut(by, OutFencing); out {
		return fmt.Sprintf("%s is being fenced itself, by %s", by, s.out[i].By)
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
	if v, dup := s.toldOfOut(cmd, index); dup {
		return v
	}
	refused := ""
	i, out := s.findOut(cmd.Other.Host, cmd.Out)
	switch {
	case !out:
		refused = fmt.Sprintf("%s is not kept out for %s", cmd.Other.Host, cmd.Out)
	case cmd.Operator == "" && (cmd.Out != OutFencing || s.out[i].By != cmd.By.Host):
		refused = fmt.Sprintf("%s is kept out for %s by %s; an operator can end that", cmd.Other.Host, cmd.Out, s.out[i].By)
	default:
		s.out = slices.Delete(s.out, i, i+1)
	}
	s.lives = remember(s.lives, memory{ID: cmd.ID, Kind: cmd.Kind, By: cmd.By, Index: index, Refused: refused}, livesMax)
	return Verdict{Applied: refused == "", Reason: refused, Index: index}
}

// toldOfOut returns the original verdict if cmd is a duplicate, so that a late duplicate can't undo later commands.
func (s *State) toldOfOut(cmd Command, index uint64) (Verdict, bool) {
	m, ok := recall(s.lives, cmd.ID)
	switch {
	case !ok:
		return Verdict{}, false
	case m.Kind != cmd.Kind || m.By != cmd.By:
		return Verdict{Reason: fmt.Sprintf("the ID %s belongs to another command (%s by %v)", cmd.ID, m.Kind, m.By), Index: index}, true
	}
	return Verdict{Applied: m.Refused == "", Reason: m.Refused, Index: m.Index}, true
}

// keptOut returns why a quarantine forbids the command, or "".
func (s *State) keptOut(cmd Command) string {
	find := func(host string, kind OutKind) string {
		if i, out := s.findOut(host, kind); out {
			return fmt.Sprintf("%s is kept out (%s, by %s: %s)", host, kind, s.out[i].By, s.out[i].Reason)
		}
		return ""
	}
	switch cmd.Kind {
	case Protect:
		return cmp.Or(find(cmd.Other.Host, OutFencing), find(cmd.Other.Host, OutFlapping), find(cmd.Other.Host, OutFailing))
	case Start:
		// A flapping or failing host may have the only current disk copy, so it may still start the guest.
		return find(cmd.By.Host, OutFencing)
	}
	return ""
}

// LostBy returns the host that lost the guest through its own fault between two consecutive assignments: its replica
// took over, or it surrendered the guest. It returns "" if the change had another cause.
func LostBy(was, is Assignment) string {
	if was.Guest == is.Guest && was.Created == is.Created && was.Mode == Protected && is.Mode == Solo &&
		is.Primary == was.Replica && is.PrimaryTerm == is.Term && is.Term == was.Term+1 && is.HandedOver != is.Term {
		return was.Primary.Host
	}
	return ""
}

func checkOut(list []Out) error {
	if len(list) > outMax {
		return fmt.Errorf("%d hosts are kept out, at most %d can be", len(list), outMax)
	}
	for i, o := range list {
		switch {
		case !nameSyntax.MatchString(o.Host) || !nameSyntax.MatchString(o.By) || !o.Kind.valid() || len(o.Reason) > reasonMax+brokenMax:
			return fmt.Errorf("%+v is no host that is kept out", o)
		case i > 0 && compareOut(list[i-1], o) >= 0:
			return fmt.Errorf("the hosts that are kept out are not in order at %s", o.Host)
		}
	}
	return nil
}
