package raftstate

import (
	"cmp"
	"slices"
)

// State is the replicated state of all guests and quarantined hosts. Create it with NewState; the zero value is not
// usable. It is not safe for concurrent use.
type State struct {
	index  uint64
	floor  Term // the highest term of any deleted guest; later guests start above it
	guests map[string]*guestRecord
	// recent holds the outcomes of the latest Create, Delete, Rename, QuarantineHost and Readmit commands, oldest first, so
	// that a late duplicate can't undo later commands, for example by bringing a deleted guest back.
	recent      []outcome
	quarantines []Quarantine  // quarantined hosts, sorted by host and kind
	deleted     []*Assignment // see rememberNames
}

type guestRecord struct {
	Assignment Assignment `json:"assignment"`
	// Recent holds the outcomes of the latest commands, oldest first, for deduplication.
	Recent []outcome `json:"recent,omitempty"`
}

// outcome is the recorded outcome of one command.
type outcome struct {
	ID      string    `json:"id"`
	Kind    Kind      `json:"kind"`
	Guest   string    `json:"guest,omitempty"`
	By      ProcessID `json:"by,omitzero"`
	Index   uint64    `json:"index"`
	Term    Term      `json:"term,omitempty"` // term of the assignment after the command
	Refused string    `json:"refused,omitempty"`
}

const (
	// maxGuestOutcomes limits the outcomes kept per guest. Duplicates arrive within seconds, while their proposer retries, and
	// a proposer has only a few commands in flight. Most applied commands increment the term, which rules out later
	// duplicates; SetDesired and rejected commands do not.
	maxGuestOutcomes  = 128
	maxGlobalOutcomes = 256
)

// NewState returns an empty state.
func NewState() *State { return &State{guests: map[string]*guestRecord{}} }

// Index returns the Raft index of the last command.
func (s *State) Index() uint64 { return s.index }

// Guest returns a copy of a guest's assignment.
func (s *State) Guest(name string) (Assignment, bool) {
	g, ok := s.guests[name]
	if !ok {
		return Assignment{}, false
	}
	return g.Assignment.Clone(), true
}

// Guests returns copies of all assignments, sorted by name.
func (s *State) Guests() []Assignment {
	all := make([]Assignment, 0, len(s.guests))
	for _, g := range s.guests {
		all = append(all, g.Assignment.Clone())
	}
	slices.SortFunc(all, func(a, b Assignment) int { return cmp.Compare(a.Guest, b.Guest) })
	return all
}

// Clone returns a deep copy of the assignment.
func (a Assignment) Clone() Assignment {
	a.Unproven = slices.Clone(a.Unproven)
	a.Gone = slices.Clone(a.Gone)
	a.Former = slices.Clone(a.Former)
	a.Suspended, a.Waiting = a.Suspended.clone(), a.Waiting.clone()
	a.Spec = a.Spec.Clone()
	return a
}

// Clone returns a copy of the spec with its own lists of hosts, disks, NICs and start dependencies.
func (s Spec) Clone() Spec {
	s.Hosts = slices.Clone(s.Hosts)
	s.Disks = slices.Clone(s.Disks)
	s.Nets = slices.Clone(s.Nets)
	s.StartAfter = slices.Clone(s.StartAfter)
	return s
}

// IsGone reports whether the process p is known to have exited.
func (a Assignment) IsGone(p ProcessID) bool { return slices.Contains(a.Gone, p) }

// Runs reports whether the assignment lets its primary run the guest.
func (a Assignment) Runs() bool { return a.Mode == Solo || a.Mode == Protected }

// RanAfter reports whether the guest is running, or got a new primary after term t. That primary may have started and
// stopped between two polls.
func (a Assignment) RanAfter(t Term) bool { return a.Runs() || a.PrimaryTerm > t }

// ProcessIDs returns the processes that may run the guest or take it over.
func (a Assignment) ProcessIDs() []ProcessID {
	switch a.Mode {
	case Solo:
		return []ProcessID{a.Primary}
	case Protected:
		return []ProcessID{a.Primary, a.Replica}
	}
	return nil
}

func appendOutcome(list []outcome, m outcome, limit int) []outcome {
	if m.ID == "" {
		return list
	}
	if len(list) >= limit {
		list = slices.Delete(list, 0, len(list)-limit+1)
	}
	return append(list, m)
}

func findOutcome(list []outcome, id string) (outcome, bool) {
	if id == "" {
		return outcome{}, false
	}
	i := slices.IndexFunc(list, func(m outcome) bool { return m.ID == id })
	if i < 0 {
		return outcome{}, false
	}
	return list[i], true
}
