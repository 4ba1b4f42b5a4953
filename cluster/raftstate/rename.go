package raftstate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Rename gives a stopped guest another name: Renaming. Its term, disks and Created stay. Hosts then move its directory
// (supervisor), and whatever was written under a former name keeps that name.
const Rename Kind = "rename"

// RenameLevel is the cluster level of Rename.
const RenameLevel = 6

// maxFormerNames limits the size of an assignment.
const maxFormerNames = 100

// maxDeleted limits the deleted guests whose former names are remembered.
const maxDeleted = 256

// Renaming holds the parameters of a Rename.
type Renaming struct {
	To string `json:"to"`
	// Created identifies the guest that the operator saw.
	Created uint64 `json:"created"`
	UnixMS  int64  `json:"unix_ms"` // by the proposer's clock
	// References are the documents that name guests. They change in the same log entry.
	References []docstore.Reference `json:"references,omitempty"`
}

// FormerName is a name that a guest had until a Rename, which has this log index and time.
type FormerName struct {
	Name   string `json:"name"`
	Index  uint64 `json:"index"`
	UnixMS int64  `json:"unix_ms"`
}

// IdentitySeed returns the text from which the guest's default UUID and VM generation ID are derived. It never changes.
func (a Assignment) IdentitySeed() string { return cmp.Or(a.Seed, a.Guest) }

// FormerNames returns the other names that the guest has had, each once.
func (a Assignment) FormerNames() (names []string) {
	for _, f := range a.Former {
		if f.Name != a.Guest && !slices.Contains(names, f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
}

// NamedAt returns the log index at which the guest got its current name.
func (a Assignment) NamedAt() uint64 {
	if n := len(a.Former); n > 0 {
		return a.Former[n-1].Index
	}
	return a.Created
}

// NameAt returns the guest's name as of a log index. Before its creation that is its first name.
func (a Assignment) NameAt(index uint64) string {
	for _, f := range a.Former {
		if index < f.Index {
			return f.Name
		}
	}
	return a.Guest
}

// CanRename returns why the guest can't be renamed, or "" if it can. Its processes, taps and saved memory bear its name.
func (a Assignment) CanRename() string {
	switch {
	case a.Suspended.Active():
		return "the guest is suspended; resume it and stop it first"
	case a.Mode != Stopped:
		return "only a stopped guest can be renamed; stop it first"
	case a.Desired != DesiredStopped:
		return "the guest is about to start; stop it first"
	case a.IsTrial():
		return "the guest belongs to a running test"
	case len(a.Former) >= maxFormerNames:
		return fmt.Sprintf("the guest has been renamed %d times, which is the limit", maxFormerNames)
	}
	return ""
}

func (s *State) rename(cmd Command, index uint64) Verdict {
	refuse := func(format string, args ...any) Verdict {
		return Verdict{Reason: fmt.Sprintf(format, args...), Index: index}
	}
	r := cmd.Renaming
	if r == nil {
		return refuse("it has no new name")
	}
	if m, dup := findOutcome(s.recent, cmd.ID); dup {
		if g := s.guests[r.To]; g != nil && g.Assignment.NamedAt() == m.Index {
			return Verdict{Applied: true, Assignment: g.Assignment.Clone(), Index: m.Index}
		}
		return refuse("it was applied at index %d and has been superseded since", m.Index)
	}
	g := s.guests[cmd.Guest]
	switch {
	case g == nil || g.Assignment.Created != r.Created:
		return refuse("the guest %q has been deleted or renamed meanwhile", cmd.Guest)
	case !ValidGuestName(r.To):
		return refuse("%q can't be a guest's name", r.To)
	case s.guests[r.To] != nil:
		return refuse("there is a guest %q already", r.To)
	case !g.Assignment.InTerm(cmd.Term):
		return refuse("it names term %d, the guest is at term %d", cmd.Term, g.Assignment.Term)
	case g.Assignment.CanRename() != "":
		return refuse("%s", g.Assignment.CanRename())
	}
	for _, other := range s.guests {
		// A deleted guest's name must not come to mean this one, which could close a cycle.
		after := slices.DeleteFunc(other.Assignment.Spec.StartAfter, func(name string) bool { return name == r.To })
		if i := slices.Index(after, cmd.Guest); i >= 0 {
			after[i] = r.To
		}
		other.Assignment.Spec.StartAfter = append([]string(nil), after...)
	}
	a := &g.Assignment
	a.Guest, a.Seed, a.Former = r.To, a.IdentitySeed(), append(a.Former, FormerName{cmd.Guest, index, r.UnixMS})
	s.floor = max(s.floor, a.Term) // as after a Delete
	delete(s.guests, cmd.Guest)
	s.guests[r.To] = g
	s.recent = appendOutcome(s.recent, outcome{ID: cmd.ID, Kind: Rename, Guest: cmd.Guest, Index: index}, maxGlobalOutcomes)
	return Verdict{Applied: true, Assignment: a.Clone(), Index: index}
}

// rememberNames keeps the identity and the names of a renamed guest that is being deleted, so that its restore points
// and events don't fall to another guest that has one of those names.
func (s *State) rememberNames(a *Assignment) {
	if len(a.Former) > 0 {
		kept := &Assignment{Guest: a.Guest, Created: a.Created, Former: a.Former, Seed: a.Seed, Spec: Spec{Identity: Identity{UUID: a.Spec.Identity.UUID}}}
		s.deleted = append(slices.Clip(s.deleted[max(0, len(s.deleted)+1-maxDeleted):]), kept)
	}
}

// DeletedRenamed returns what is remembered of the renamed guests that were deleted, oldest first. It never changes.
func (s *State) DeletedRenamed() []*Assignment { return s.deleted }

// newSeed returns the Seed of a guest that is created at index. It is empty unless a renamed guest has the UUID that
// follows from the name.
func (s *State) newSeed(name string, index uint64) string {
	for _, g := range s.guests {
		if g.Assignment.Seed == name {
			return fmt.Sprint("#", index)
		}
	}
	return ""
}

// Alias is a period in which a guest had another name.
type Alias struct {
	Name    string `json:"name"`
	Guest   string `json:"guest"` // its current name
	FromMS  int64  `json:"from_ms"`
	UntilMS int64  `json:"until_ms"`
}

// Aliases attribute logged names to guests. They are sorted by UntilMS.
type Aliases []Alias

// AliasesOf returns the aliases of some guests.
func AliasesOf(guests []*Assignment) (all Aliases) {
	for _, a := range guests {
		var from int64
		for _, f := range a.Former {
			all, from = append(all, Alias{f.Name, a.Guest, from, f.UnixMS}), f.UnixMS
		}
	}
	slices.SortStableFunc(all, func(a, b Alias) int { return cmp.Compare(a.UntilMS, b.UntilMS) })
	return all
}

// Current returns the current name of the guest that had a name at some time.
func (all Aliases) Current(name string, unixMS int64) string {
	for _, a := range all {
		if a.Name == name && a.FromMS < unixMS && unixMS <= a.UntilMS {
			return a.Guest
		}
	}
	return name
}

// Involve reports whether a name is, or was, that of a renamed guest.
func (all Aliases) Involve(name string) bool {
	return slices.ContainsFunc(all, func(a Alias) bool { return a.Name == name || a.Guest == name })
}
