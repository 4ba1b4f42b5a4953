package placement

import (
	"slices"
	"strings"
)

// Kind is what a step does.
type Kind string

const (
	Protect Kind = "fill"     // a guest without a replica gets a host for one
	Trim    Kind = "trim"     // its list loses the hosts that have no copy
	Switch  Kind = "switch"   // its two hosts exchange roles
	Move    Kind = "move"     // its replica goes to another host
	CallOff Kind = "call-off" // its replica move is cancelled
)

// Step is one operation on one guest. From and To are the primary's hosts for a Switch, and otherwise the replica's.
type Step struct {
	Guest string `json:"guest"`
	Do    Kind   `json:"do"`
	From  string `json:"from,omitempty"`
	To    string `json:"to"`
	Why   string `json:"why"`
}

// maxMovesTried is for how many guests the forecast is computed before balancing by a move is given up.
const maxMovesTried = 3

// Next returns the step that is due, if any. Protecting a guest comes first, then satisfying rules, then balancing the
// hosts.
func Next(p *Pool) (s Step, due bool) {
	l := newLedger(p)
	lacking, transient := l.findUnprotected()
	if lacking != None && !p.Replacing {
		for i := range l.guests {
			if e := &l.guests[i]; e.Pooled && e.MovingTo != None && e.State == Protected {
				return l.step(e, CallOff, e.MovingTo, e.Replica, "guest "+l.guests[lacking].Name+" has no replica"), true
			}
		}
	}
	l.placeReplicas(true, func(guest, before int) bool {
		e := &l.guests[guest]
		s, due = l.step(e, Protect, before, e.replica, l.protectReason(e, before)), true
		return false
	})
	if due {
		return s, true
	}
	if s, due = l.trim(); due || transient || p.Replacing {
		return s, due
	}
	if s, due = l.switchByRule(); due {
		return s, true
	}
	mayMove := lacking == None && !slices.ContainsFunc(l.guests, func(e entry) bool { return e.MovingTo != None })
	if mayMove {
		if s, due = l.moveByRule(p.Unsettled); due {
			return s, true
		}
	}
	if p.Unsettled {
		return s, false
	}
	if s, due = l.balanceRoles(); due || !mayMove {
		return s, due
	}
	return l.balanceMemory()
}

func (l *ledger) step(e *entry, do Kind, from, to int, why string) Step {
	s := Step{Guest: e.Name, Do: do, To: l.hosts[to].Name, Why: why}
	if from != None {
		s.From = l.hosts[from].Name
	}
	return s
}

// findUnprotected returns a guest that lacks a replica, or None. transient is true if one such guest is about to get
// it, or waits for its host.
func (l *ledger) findUnprotected() (guest int, transient bool) {
	guest = None
	for i := range l.guests {
		if e := &l.guests[i]; e.lacksReplica() {
			if guest == None {
				guest = i
			}
			transient = transient || e.State == Solo && (e.replica != None && !e.Ineligible.Has(e.replica) || l.awaitsHost(e))
		}
	}
	return guest, transient
}

func (l *ledger) protectReason(e *entry, before int) string {
	switch {
	case before != None && e.Ineligible.Has(before):
		return l.hosts[before].Name + " can't hold its replica"
	case before != None && e.excludes(before):
		return l.hosts[before].Name + " is excluded by its rule"
	case before != None:
		return l.hosts[before].Name + " has too little memory for its replica"
	}
	for _, h := range e.Hosts {
		if a := &l.hosts[h]; h != e.primary && !a.Responding {
			return "it has no replica, and " + a.Name + " is lost"
		} else if h != e.primary && a.ClosedReason != "" {
			return "it has no replica, and " + a.ClosedReason
		}
	}
	return "it has no replica"
}

// settled reports whether a guest is pooled and protected, both its hosts respond, and no move is in progress.
func (l *ledger) settled(e *entry) bool {
	return e.Pooled && e.State == Protected && e.MovingTo == None && l.hosts[e.primary].Responding && l.hosts[e.replica].Responding
}

// trim shortens the host list of a guest that has joined the pool. After a loss, its daemons would otherwise use a
// third host without checking its capacity.
func (l *ledger) trim() (Step, bool) {
	for i := range l.guests {
		if e := &l.guests[i]; len(e.Hosts) > 2 && l.settled(e) {
			return l.step(e, Trim, None, e.replica, "a guest of the pool lists only its primary and replica hosts"), true
		}
	}
	return Step{}, false
}

// switchable reports whether a guest may run on its replica's host.
func (l *ledger) switchable(e *entry) bool {
	return l.settled(e) && !e.NoSwitchover && !e.Cooldown && l.hosts[e.replica].accepting() && !e.excludes(e.replica)
}

// switchByRule exchanges roles where a guest runs in violation of its rule. Guests leave a host in maintenance
// independently of this (monitor.Evacuator).
func (l *ledger) switchByRule() (Step, bool) {
	for i := range l.guests {
		e := &l.guests[i]
		if e.excluded == nil && e.antiAffinity == nil || !l.switchable(e) {
			continue
		}
		if e.excludes(e.primary) {
			return l.step(e, Switch, e.primary, e.replica, l.hosts[e.primary].Name+" is excluded by its rule"), true
		}
		here, _ := l.antiAffinityConflicts(e, e.primary)
		if there, _ := l.antiAffinityConflicts(e, e.replica); there < here {
			return l.step(e, Switch, e.primary, e.replica, l.conflictText(e)), true
		}
	}
	return Step{}, false
}

// conflictText names the anti-affinity guests that run on the same host as a guest.
func (l *ledger) conflictText(e *entry) string {
	var others []string
	for _, o := range e.antiAffinity {
		if l.guests[o].primary == e.primary {
			others = append(others, l.guests[o].Name)
		}
	}
	return "it runs on " + l.hosts[e.primary].Name + " with " + strings.Join(others, " and ")
}

// moveByRule moves a replica that can't stay where it is. Unless the pool is unsettled, it also moves one that violates
// a soft rule.
func (l *ledger) moveByRule(unsettled bool) (Step, bool) {
	for i := range l.guests {
		e := &l.guests[i]
		if !l.settled(e) {
			continue
		}
		at, to, why := &l.hosts[e.replica], None, ""
		hasNetwork := func(h int) bool { return !e.NoNetwork.Has(h) }
		pinned := l.pinnedTarget(e)
		switch here, _ := l.antiAffinityConflicts(e, e.primary); {
		case at.Drain:
			to, why = l.best(e, hasNetwork), at.ClosedReason
		case e.excludes(e.replica):
			to, why = l.best(e, hasNetwork), at.Name+" is excluded by its rule"
		case unsettled || e.Cooldown:
		case pinned != None:
			to, why = pinned, "its backup plan is pinned to "+l.hosts[pinned].Name
		case e.Pinned.Has(e.replica) && !l.sameRoom(e, e.replica):
		case at.overcommitted() && !e.Pinned.Has(e.replica):
			to, why = l.best(e, hasNetwork), "the memory of "+at.Name+" is overcommitted"
		case l.sameRoom(e, e.replica):
			to, why = l.best(e, func(h int) bool { return hasNetwork(h) && !l.sameRoom(e, h) }), "its primary and replica are not in two server rooms"
		case here > 0:
			if there, _ := l.antiAffinityConflicts(e, e.replica); there >= here { // else a switchover will do
				to, why = l.best(e, func(h int) bool {
					run, _ := l.antiAffinityConflicts(e, h)
					return hasNetwork(h) && !l.sameRoom(e, h) && run < here
				}), l.conflictText(e)
			}
		}
		if to != None {
			return l.step(e, Move, e.replica, to, why), true
		}
	}
	return Step{}, false
}

// pinnedTarget returns the host of the guest's backup plan if the replica should move there, and otherwise None.
// Separate server rooms take precedence.
func (l *ledger) pinnedTarget(e *entry) int {
	h := slices.Index(e.Pinned, true)
	if h < 0 || l.blocker(e, h) != notBlocked || e.NoNetwork.Has(h) || l.sameRoom(e, h) && !l.sameRoom(e, e.replica) {
		return None
	}
	return h
}

// balanceRoles finds the switchover that best balances the hosts' CPU load. The receiving host must end up with a tenth
// less load than the other had, so that a series of switchovers never cycles.
func (l *ledger) balanceRoles() (Step, bool) {
	var found *entry
	most := 0
	for i := range l.guests {
		e := &l.guests[i]
		if !l.switchable(e) {
			continue
		}
		from, to := &l.hosts[e.primary], &l.hosts[e.replica]
		had, gets := from.cpus*10_000/max(from.CPUs, 1), (to.cpus+e.CPUs)*10_000/max(to.CPUs, 1)
		if gain := had*9/10 - gets; gain > most {
			here, _ := l.antiAffinityConflicts(e, e.primary)
			if there, _ := l.antiAffinityConflicts(e, e.replica); there <= here {
				found, most = e, gain
			}
		}
	}
	if found == nil {
		return Step{}, false
	}
	return l.step(found, Switch, found.primary, found.replica, l.hosts[found.primary].Name+" runs more than "+l.hosts[found.replica].Name), true
}

// halfFull is the utilization from which a host gives replicas away.
const halfFull = 500_000

// balanceMemory moves a replica from a host that is at least half full to one with less than half its utilization, such
// as a new one. The source stays the fuller one, no rule is violated more, and host losses leave no more guests without
// a replica than before.
func (l *ledger) balanceMemory() (Step, bool) {
	least := int64(halfFull * 2)
	for h := range l.hosts {
		if a := &l.hosts[h]; a.accepting() {
			least = min(least, a.utilization(0))
		}
	}
	var moves []int
	for i := range l.guests {
		if e := &l.guests[i]; l.settled(e) && !e.Cooldown && !e.Pinned.Has(e.replica) && l.hosts[e.replica].utilization(0) >= max(halfFull, 2*least+1) {
			moves = append(moves, i)
		}
	}
	slices.SortStableFunc(moves, func(i, j int) int { // from the fullest host
		return int(l.hosts[l.guests[j].replica].utilization(0) - l.hosts[l.guests[i].replica].utilization(0))
	})
	before, tried := None, 0
	for _, i := range moves {
		e := &l.guests[i]
		from := e.replica
		at := &l.hosts[from]
		run, copies := l.antiAffinityConflicts(e, from)
		to := l.best(e, func(h int) bool {
			r, c := l.antiAffinityConflicts(e, h)
			return 2*l.hosts[h].utilization(0) < at.utilization(0) && l.hosts[h].utilization(e.Memory) <= at.utilization(-e.Memory) &&
				!e.NoNetwork.Has(h) && (!l.sameRoom(e, h) || l.sameRoom(e, from)) && r <= run && c <= copies
		})
		if to == None {
			continue
		}
		if before == None {
			before = l.shortfall()
		}
		if l.moved(i, to).shortfall() <= before {
			return l.step(e, Move, from, to, at.Name+" has more than twice the memory utilization of "+l.hosts[to].Name), true
		}
		if tried++; tried == maxMovesTried {
			break
		}
	}
	return Step{}, false
}

// moved returns a copy of the ledger in which a guest's replica has moved.
func (l *ledger) moved(guest, to int) *ledger {
	m := l.copyInto(&ledger{})
	e := &m.guests[guest]
	m.placeReplica(e, to)
	g := *e.Guest
	g.Hosts, g.Replica, e.Guest = []int{e.primary, to}, to, &g
	return m
}

// copyInto copies the ledger into o, and returns o.
func (l *ledger) copyInto(o *ledger) *ledger {
	o.hosts, o.guests = append(o.hosts[:0], l.hosts...), append(o.guests[:0], l.guests...)
	return o
}
