package raftstate

import (
	"cmp"
	"slices"
)

// State is everything that Raft decides. Its zero value is not usable; see NewState. It is not safe
// for concurrent use.
type State struct {
	index  uint64
	floor  Term // the highest term of any guest that was deleted: a later guest starts above it
	guests map[string]*record
	// lives remembers the IDs of the last Create and Delete commands, oldest first, so that a late
	// duplicate of a Create does not bring a deleted guest back.
	lives []memory
	out   []Out // the hosts that are kept out, by host and kind
}

type record struct {
	Assignment Assignment `json:"assignment"`
	// Recent remembers what became of the last commands, oldest first.
	Recent []memory `json:"recent,omitempty"`
}

// memory is the outcome of one command.
type memory struct {
	ID      string `json:"id"`
	Kind    Kind   `json:"kind"`
	Guest   string `json:"guest,omitempty"`
	By      Party  `json:"by,omitzero"`
	Index   uint64 `json:"index"`
	Term    Term   `json:"term,omitempty"` // term of the assignment after the command
	Refused string `json:"refused,omitempty"`
}

const (
	// recentMax limits the commands that are remembered for each guest. Duplicates come within seconds, while their
	// proposer goes on asking, and a proposer has only a few commands under way. Most applied commands raise the term,
	// which rules out later duplicates; SetDesired and refused commands do not.
	recentMax = 128
	livesMax  = 256
)

// NewState is the state before the first command.
func NewState() *State { return &State{guests: map[string]*record{}} }

// Index is the Raft index of the last command.
func (s *State) Index() uint64 { return s.index }

// Guest returns a copy of a guest's assignment.
func (s *State) Guest(name string) (Assignment, bool) {
	g, ok := s.guests[name]
	if !ok {
		return Assignment{}, false
	}
	return g.Assignment.Clone(), true
}

// Guests returns copies of all assignments, by name.
func (s *State) Guests() []Assignment {
	all := make([]Assignment, 0, len(s.guests))
	for _, g := range s.guests {
		all = append(all, g.Assignment.Clone())
	}
	slices.SortFunc(all, func(a, b Assignment) int { return cmp.Compare(a.Guest, b.Guest) })
	return all
}

// Clone copies an assignment with all that it refers to.
func (a Assignment) Clone() Assignment {
	a.Unproven = slices.Clone(a.Unproven)
	a.Gone = slices.Clone(a.Gone)
	a.Suspended, a.Waiting = a.Suspended.clone(), a.Waiting.clone()
	a.Spec = a.Spec.Clone()
	return a
}

// Clone copies a spec with all that it refers to.
func (s Spec) Clone() Spec {
	s.Hosts = slices.Clone(s.Hosts)
	s.Disks = slices.Clone(s.Disks)
	s.Nets = slices.Clone(s.Nets)
	s.StartAfter = slices.Clone(s.StartAfter)
	return s
}

// IsGone says whether a party of the assignment is known to have ended.
func (a Assignment) IsGone(p Party) bool { return slices.Contains(a.Gone, p) }

// Runs says that the assignment lets its primary run the guest.
func (a Assignment) Runs() bool { return a.Mode == Solo || a.Mode == Protected }

// RanAfter reports that the guest runs, or has got a primary after a term. That may have come and gone between two looks.
func (a Assignment) RanAfter(t Term) bool { return a.Runs() || a.Tenure > t }

// Parties are the processes that may run the guest, or take it over.
func (a Assignment) Parties() []Party {
	switch a.Mode {
	case Solo:
		return []Party{a.Primary}
	case Protected:
		return []Party{a.Primary, a.Replica}
	}
	return nil
}

func remember(list []memory, m memory, most int) []memory {
	if m.ID == "" {
		return list
	}
	if len(list) >= most {
		list = slices.Delete(list, 0, len(list)-most+1)
	}
	return append(list, m)
}

func recall(list []memory, id string) (memory, bool) {
	if id == "" {
		return memory{}, false
	}
	i := slices.IndexFunc(list, func(m memory) bool { return m.ID == id })
	if i < 0 {
		return memory{}, false
	}
	return list[i], true
}
