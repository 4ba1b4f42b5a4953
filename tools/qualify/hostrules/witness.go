package hostrules

import (
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify"
)

var witnessQuestion = qualify.Question{ID: "machine.witness", Area: AreaMachine, Title: "Witness"}

// Witness evaluates where a witness runs. hypervisor is empty on bare metal.
func Witness(hypervisor string) qualify.Check {
	const seen = "this member is a witness: it runs no guests, so guest requirements were not checked"
	if hypervisor != "" {
		return witnessQuestion.Warning(seen+". It is a virtual machine on "+hypervisor+": if it fails together with a host of the pair, failover is impossible",
			"Run it outside both hosts, with independent power and storage, and never revert it to a snapshot. If that is the case: --accept machine.witness=REASON.")
	}
	return witnessQuestion.Passed(seen)
}

// guestOnlyChecks lists the ID prefixes of the checks that matter only for guests.
var guestOnlyChecks = []string{"memory.room", "memory.overcommit", "memory.swap", "memory.numa", "clock.source", "clock.counter", "network.bridge"}

// MattersToWitness reports whether a check applies to a member that runs no guests.
func MattersToWitness(c qualify.Check) bool {
	return !slices.ContainsFunc(guestOnlyChecks, func(id string) bool { return strings.HasPrefix(c.ID, id) })
}
