package campaign

import (
	"errors"
	"fmt"
	"slices"
)

// Kind is what happens.
type Kind string

const (
	Process    Kind = "process"     // the process that holds the guest's copy is killed
	Daemon     Kind = "daemon"      // the daemon is killed alone
	DaemonHang Kind = "daemon-hang" // the daemon stands still alone
	DaemonEnd  Kind = "daemon-end"  // the daemon is asked to exit: its guests are switched over
	Power      Kind = "power"       // the machine is gone at once
	Hang       Kind = "hang"        // all that runs on the machine stands still
	Stutter    Kind = "stutter"     // the machine stalls again and again, each time for less than the silence timeout
	Isolate    Kind = "isolate"     // all cables of the machine are cut
	Cable      Kind = "cable"       // one of its replication cables is cut, and the other one does
	Link       Kind = "link"        // all its replication cables are cut
	Deaf       Kind = "deaf"        // they bring nothing, and still take everything
	Mute       Kind = "mute"        // the other way round
	Loss       Kind = "loss"        // they lose frames, both ways
	Slow       Kind = "slow"        // they let little through
	Narrow     Kind = "narrow"      // one of them, or both, pass only small packets, and drop others silently
	Memory     Kind = "memory"      // a page of the guest's memory is damaged
	Disk       Kind = "disk"        // the guest's disk fails there
	DiskHang   Kind = "disk-hang"   // the guest's disk stops responding there
	Switchover Kind = "switchover"  // an operator exchanges the roles
	Reset      Kind = "reset"       // an operator resets the guest
	Mode       Kind = "mode"        // an operator changes between mirror mode and fault tolerance
)

// Target is what an incident hits, by its role at that time.
type Target string

const (
	Primary Target = "primary"
	Replica Target = "replica"
	Witness Target = "witness"
	Guest   Target = "guest" // no machine: it is an operation on the guest
)

// Incident is one thing that happens.
type Incident struct {
	Kind   Kind   `json:"kind"`
	Target Target `json:"target"`
}

func (i Incident) String() string { return fmt.Sprintf("%s %s", i.Kind, i.Target) }

// effect is what an incident may take from the cluster while it lasts, at worst.
type effect struct {
	word bool // the machine's vote, and what its daemon does for the guest's process there
	copy bool // the guest's copy there
	line bool // the stream between the copies
	solo bool // nothing else may happen meanwhile
}

var effects = map[Kind]effect{
	Process:    {copy: true},
	Daemon:     {word: true},
	DaemonHang: {word: true},
	DaemonEnd:  {word: true},
	Power:      {word: true, copy: true},
	Hang:       {word: true, copy: true},
	Stutter:    {word: true, copy: true},
	DiskHang:   {copy: true},
	Isolate:    {word: true, copy: true},
	Cable:      {line: true},
	Link:       {line: true},
	Deaf:       {line: true},
	Mute:       {line: true},
	Loss:       {line: true},
	Slow:       {line: true},
	Narrow:     {line: true},
	Memory:     {copy: true},
	Disk:       {copy: true},
	Switchover: {},
	Mode:       {},
	// It ends every connection, which would hide a connection that something else has ended.
	Reset: {solo: true},
}

// Incidents are all that there are.
func Incidents() []Incident {
	var all []Incident
	for _, k := range Kinds() {
		switch e := effects[k]; {
		case k == Switchover || k == Reset || k == Mode:
			all = append(all, Incident{k, Guest})
		case e.word && k != DaemonEnd: // a witness has no guest to give away: its end is that of any daemon
			all = append(all, Incident{k, Primary}, Incident{k, Replica}, Incident{k, Witness})
		default:
			all = append(all, Incident{k, Primary}, Incident{k, Replica})
		}
	}
	return all
}

// Kinds are all kinds, in a fixed order. Mode is the first, so that the other incident of a pair hits the change.
func Kinds() []Kind {
	return []Kind{Mode, Process, Daemon, DaemonHang, DaemonEnd, Power, Hang, Stutter, Isolate, Cable, Link, Deaf, Mute, Loss, Slow, Narrow, Memory, Disk, DiskHang, Switchover, Reset}
}

// State is what the cluster lacks. The zero State is a whole cluster with a protected guest. Roles are those from before the
// first incident.
type State struct {
	Words  []Target // machines without a daemon that answers
	Copies []Target // hosts without a copy that may go on
	Line   bool     // the stream between the copies may be broken
	hit    []Target // what each machine is in is known only as long as one thing happens to it
	solo   bool
}

// Bear is the state in which an incident leaves the cluster until it is repaired; or why the design does not promise that
// the guest is served through it.
func (s State) Bear(i Incident) (State, error) {
	e, ok := effects[i.Kind]
	switch {
	case !ok:
		return s, fmt.Errorf("%q is no kind of incident", i.Kind)
	case s.solo || e.solo && len(s.hit) > 0:
		return s, errors.New("a guest's reset goes alone")
	case slices.Contains(s.hit, i.Target):
		return s, fmt.Errorf("the %s is hit already", i.Target)
	}
	next := State{
		Words: slices.Clone(s.Words), Copies: slices.Clone(s.Copies), Line: s.Line || e.line,
		hit: append(slices.Clone(s.hit), i.Target), solo: e.solo,
	}
	if e.word {
		next.Words = append(next.Words, i.Target)
	}
	if e.copy && i.Target != Witness {
		next.Copies = append(next.Copies, i.Target)
	}
	switch {
	case len(next.Words) > 1:
		return s, errors.New("no majority would be left")
	case len(next.Copies) > 1:
		return s, errors.New("no copy of the guest would be left")
	case len(next.Copies) == 1 && next.Line:
		// The copy that is not hit may have lost its right to continue when the stream broke.
		return s, errors.New("the copy that is left need not be the one that may go on")
	case len(next.Copies) == 1 && slices.Contains(next.Words, other(next.Copies[0])):
		return s, errors.New("the copy that is left has no process that asks the cluster for it")
	case s.Line && e.line:
		return s, errors.New("the line is hit already")
	}
	return next, nil
}

func other(host Target) Target {
	if host == Primary {
		return Replica
	}
	return Primary
}

// Pairs are the incidents that a whole cluster bears at once.
func Pairs(of []Incident) [][2]Incident {
	var pairs [][2]Incident
	for i, first := range of {
		s, err := State{}.Bear(first)
		if err != nil {
			continue
		}
		for _, second := range of[i+1:] {
			if _, err := s.Bear(second); err == nil {
				pairs = append(pairs, [2]Incident{first, second})
			}
		}
	}
	return pairs
}
