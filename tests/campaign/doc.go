// Package campaign runs a real cluster (two hosts and a witness in namespaces of this machine, a guest with its clients) through
// one incident after another, chosen at random, and wants the same after each: clients were served all the time, the
// cluster is whole again, and nothing that a client saw is wrong.
//
//	incident.go  what can happen, and what of it the design bears at once: pure, no cluster needed
//	plan.go      the order of incidents, from a seed
//	act.go       doing it to the cluster, and undoing it
//	campaign.go  the loop: quiet, incident, served, repaired, whole, checked
//	window.go    the clients of one incident, and the check of what they saw
//	archive.go   values of earlier incidents, which nothing may change any more
//	voices.go    who speaks for the guest: two hosts at once are a split
//	report.go    what is reported at the end
//
// No result depends on time: the timeout only bounds the wait for a state that must be reached.
package campaign
