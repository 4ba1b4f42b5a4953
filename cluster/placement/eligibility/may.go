// Package eligibility answers who may have a guest, and whether a majority is left. It is pure, and the only place that answers these.
//
// Whoever gives a guest to a host, promises to do so, or refuses an order because of a host collects what is known of that host, as a Place, and
// repeats the answer. The manual prints the table (docs/readiness.md).
package eligibility

import (
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Purpose is what a host is wanted for.
type Purpose int

const (
	// NewReplica has a host get a copy of a guest.
	NewReplica Purpose = iota
	// Switchover has a guest run on its replica's host because an operator wants it so. It could as well stay.
	Switchover
	// Relief has a guest run there because its own host can't serve it, or soon can't. Package diagnosis compares the two.
	Relief
	// Departure has a guest run there because it is to leave its own host, which is in maintenance, or whose daemon ends. It could still stay.
	Departure
	// LastResort has a guest run there because its own host is being switched off: the guest would be off otherwise.
	LastResort

	purposes
)

// obstacle is something about a host that may keep a guest away.
type obstacle int

const (
	unfit      obstacle = iota // its processor can't run the guest
	fenced                     // another member switches it off
	silent                     // its daemon does not answer, and a replica's process starts nothing without it
	ends                       // its daemon is about to end, or the machine
	failing                    // its hardware is about to fail
	flapping                   // it has lost guests again and again
	maintained                 // it is in maintenance
	cutOff                     // the guest would have no network there

	obstacles
)

// answer says whether a host with an obstacle is good enough.
type answer string

const (
	no     answer = ""
	yes    answer = "yes"
	better answer = "if that host is healthier" // than on its own host: package diagnosis says so
)

// table has the rule. Three reasons decide a cell. A good copy is used before a guest is left off, as it would be if the other host lost its power.
// A guest that would be brought back at once is not sent away. And who can stay without harm is not put at risk.
var table = [obstacles][purposes]answer{
	//          NewReplica Switchover Relief Departure LastResort
	unfit:      {no, no, no, no, no},
	fenced:     {no, no, no, no, no},
	silent:     {no, no, no, no, no},
	ends:       {no, no, no, no, no},
	failing:    {no, no, better, yes, yes},
	flapping:   {no, yes, no, yes, yes},
	maintained: {no, no, no, no, yes},
	cutOff:     {yes, no, better, no, yes},
}

// Place is what is known of a host as the place of one guest. What is not known keeps no guest away.
type Place struct {
	Host        string
	Unfit       string            // why its processor can't run the guest
	Out         []raftstate.Out   // for what the cluster keeps it out
	Maintenance *maintenance.Host // nil: it is in none
	Silent      string            // why there is no answer from its daemon
	Ends        bool              // its daemon gives its guests away
	CutOff      string            // why the guest would have no network there
}

// Bars says why a host is not good enough for a purpose, or "".
func (p *Place) Bars(purpose Purpose) string {
	for o := range obstacles {
		if table[o][purpose] != no {
			continue
		}
		if why := p.has(o); why != "" {
			return why
		}
	}
	return ""
}

// has says that there is an obstacle, for people; "": there is none.
func (p *Place) has(o obstacle) string {
	switch o {
	case unfit:
		return p.Unfit
	case fenced, failing, flapping:
		for _, out := range p.Out {
			if kindOf(out) == o {
				return KeptOut(out)
			}
		}
	case silent:
		return p.Silent
	case ends:
		if p.Ends {
			return "host " + p.Host + " is shutting down and evacuating its guests"
		}
	case maintained:
		if p.Maintenance != nil {
			return p.Maintenance.Text()
		}
	case cutOff:
		return p.CutOff
	}
	return ""
}

// kindOf is the obstacle that a host is kept out for. Reasons of a later version may be as bad as the worst.
func kindOf(o raftstate.Out) obstacle {
	switch o.Kind {
	case raftstate.OutFailing:
		return failing
	case raftstate.OutFlapping:
		return flapping
	}
	return fenced
}
