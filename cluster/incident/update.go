package incident

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// GuestState is a guest's current state, which the event log does not show.
type GuestState struct {
	Assignment raftstate.Assignment // zero if the guest does not exist
	Crashed    bool                 // it is down because it crashed
	Starting   bool                 // it is assigned to a host, and has not booted yet
	// ReplicaCutOff is true if its replica's host lacks one of its networks.
	ReplicaCutOff bool
}

// Update corrects incidents, given newest first, by the current state. downOn returns the guests that are down with a
// host. Update does not modify its arguments.
func Update(all []Incident, now func(guest string) GuestState, downOn func(host string) []string) []Incident {
	all = slices.Clone(all)
	crashedLater, failedLater := map[string]bool{}, map[string]bool{}
	for n := range all {
		i := &all[n]
		var pending []string
		for _, e := range i.Effects {
			if (e.Outcome != Crashed || !crashedLater[e.Guest]) && i.stillAffected(e, now) {
				pending = append(pending, e.Guest)
			}
			crashedLater[e.Guest] = crashedLater[e.Guest] || e.Outcome == Crashed
		}
		for n, e := range i.Effects {
			if e.Outcome != Restarted || !slices.Contains(pending, e.Guest) {
				continue
			}
			if g := now(e.Guest); g.Starting && g.Assignment.PrimaryTerm == e.Term {
				i.Effects = slices.Clone(i.Effects)
				i.Effects[n].waiting = true
				i.Impact = i.impact()
			}
		}
		if i.Cause == Unreachable && !failedLater[i.Host] {
			for _, guest := range downOn(i.Host) {
				i.Effects = append(slices.Clip(i.Effects), Effect{Guest: guest, Outcome: Down, At: i.At, Host: i.Host, Cause: i.Cause, Count: 1})
				pending = append(pending, guest)
			}
			i.Impact, i.Loss = i.impact(), i.loss()
		}
		failedLater[i.Host] = failedLater[i.Host] || i.Cause != SiteLost
		slices.Sort(pending)
		if i.Pending = slices.Compact(pending); i.Cause == Unreachable && !i.Open() {
			i.Explanation = "Host " + i.Host + " stopped responding. The cause is unknown."
			i.Action = "These guests no longer need " + i.Host + ". Repair or replace it, unless that is done."
		}
	}
	return all
}

// stillAffected reports whether a guest has not yet recovered from an effect.
func (i Incident) stillAffected(e Effect, now func(guest string) GuestState) bool {
	_, unrecorded := slices.BinarySearch(i.Pending, e.Guest)
	switch {
	case e.Outcome == Crashed:
		return now(e.Guest).Crashed
	case !unrecorded && e.Cause != Network:
		return false
	}
	p := now(e.Guest)
	if a := &p.Assignment; unrecorded && (!recovered(a) || a.Guest != "" && a.Term < e.Term) {
		return true
	}
	return p.ReplicaCutOff && p.Assignment.PrimaryTerm == e.Term
}
