// Package eligibility decides which hosts may have a guest, and whether a quorum remains. It does no I/O, and is the
// only place that decides this.
//
// Code that assigns a guest to a host, predicts such an assignment, or refuses an operation because of a host collects
// the facts about the host in a Candidate, and uses the answer from here. The manual prints the table
// (docs/readiness.md).
package eligibility

import (
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Purpose is what a host is wanted for.
type Purpose int

const (
	// NewReplica gives the host a copy of a guest.
	NewReplica Purpose = iota
	// Switchover moves a guest to its replica's host at an operator's request. The guest could just as well stay.
	Switchover
	// Evacuation moves a guest there because its own host can't serve it, or soon won't. Package diagnosis compares the two
	// hosts.
	Evacuation
	// Departure moves a guest there because its own host is in maintenance, or its daemon is exiting. The guest could
	// still stay.
	Departure
	// LastResort moves a guest there because its own host is being switched off, so that the guest would otherwise be
	// down.
	LastResort
	// OnlyReplica gives the host a copy of a guest that would otherwise have only one.
	OnlyReplica

	purposes
)

// obstacle is a condition of a host that may make it ineligible.
type obstacle int

const (
	unfit         obstacle = iota // its CPU can't run the guest
	fenced                        // another member is fencing it
	unresponsive                  // its daemon does not respond, and a replica starts nothing without it
	shuttingDown                  // its daemon or the whole host is about to stop
	failing                       // its hardware is about to fail
	flapping                      // it has lost guests repeatedly
	inMaintenance                 // it is in maintenance
	cutOff                        // the guest would have no network there

	obstacles
)

// answer is whether a host with an obstacle is eligible.
type answer string

const (
	no     answer = ""
	yes    answer = "yes"
	better answer = "if that host is healthier" // than the guest's own host, according to package diagnosis
)

// table holds the rules. Three principles decide each cell. A good copy is used rather than leaving a guest down, as it
// would be if the other host lost power. A guest that would be moved back at once is not moved. A guest that can safely
// stay is not put at risk.
var table = [obstacles][purposes]answer{
	//          NewReplica Switchover Evacuation Departure LastResort OnlyReplica
	unfit:         {no, no, no, no, no, no},
	fenced:        {no, no, no, no, no, no},
	unresponsive:  {no, no, no, no, no, no},
	shuttingDown:  {no, no, no, no, no, no},
	failing:       {no, no, better, yes, yes, no},
	flapping:      {no, yes, no, yes, yes, no},
	inMaintenance: {no, no, no, no, yes, yes},
	cutOff:        {yes, no, better, no, yes, yes},
}

// Candidate holds what is known about a host as the location of one guest. Unknown facts never make it ineligible.
type Candidate struct {
	Host        string
	Unfit       string                 // why its CPU can't run the guest
	Out         []raftstate.Quarantine // its quarantine entries
	Maintenance *maintenance.Host      // nil if it is not in maintenance
	Silent      string                 // why its daemon does not respond
	Ends        bool                   // its daemon is evacuating its guests
	CutOff      string                 // why the guest would have no network there
}

// Ineligible returns why a host is not eligible for a purpose, or "".
func (p *Candidate) Ineligible(purpose Purpose) string {
	for o := range obstacles {
		if table[o][purpose] != no {
			continue
		}
		if why := p.describe(o); why != "" {
			return why
		}
	}
	return ""
}

// describe describes an obstacle for users, or returns "" if the host does not have it.
func (p *Candidate) describe(o obstacle) string {
	switch o {
	case unfit:
		return p.Unfit
	case fenced, failing, flapping:
		for _, out := range p.Out {
			if kindOf(out) == o {
				return QuarantineText(out)
			}
		}
	case unresponsive:
		return p.Silent
	case shuttingDown:
		if p.Ends {
			return "host " + p.Host + " is shutting down and evacuating its guests"
		}
	case inMaintenance:
		if p.Maintenance != nil {
			return p.Maintenance.Text()
		}
	case cutOff:
		return p.CutOff
	}
	return ""
}

// kindOf returns the obstacle for a quarantine entry. An unknown kind from a later version is treated as the worst.
func kindOf(o raftstate.Quarantine) obstacle {
	switch o.Kind {
	case raftstate.QuarantineFailing:
		return failing
	case raftstate.QuarantineFlapping:
		return flapping
	}
	return fenced
}
