package hostrules

import (
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify"
)

var askWitness = qualify.Question{ID: "machine.witness", Area: AreaMachine, Title: "Witness"}

// Witness judges where a witness runs. hypervisor is whose virtual machine it is; empty: nobody's.
func Witness(hypervisor string) qualify.Check {
	const seen = "this member is a witness: it runs no guests, so guest requirements were not checked"
	if hypervisor != "" {
		return askWitness.Warning(seen+". It is a virtual machine on "+hypervisor+": if it fails together with a host of the pair, failover is impossible",
			"Run it outside both hosts, with independent power and storage, and never revert it to a snapshot. If that is the case: --accept machine.witness=REASON.")
	}
	return askWitness.Passed(seen)
}

// forGuests are checks, or all whose ID begins so, of what only guests need.
var forGuests = []string{"memory.room", "memory.overcommit", "memory.swap", "memory.numa", "clock.source", "clock.counter", "network.bridge"}

// MattersToWitness says whether a check is of interest on a machine that runs no guests.
func MattersToWitness(c qualify.Check) bool {
	return !slices.ContainsFunc(forGuests, func(id string) bool { return strings.HasPrefix(c.ID, id) })
}
