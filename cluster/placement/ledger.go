package placement

import (
	"cmp"
	"slices"
)

// ledger tracks the placement of copies and the resources of hosts while steps are simulated on a pool. The pool itself
// is not modified.
type ledger struct {
	hosts  []account
	guests []entry
	queue  []int // scratch space for placeReplicas
}

// account is a host with its resource usage.
type account struct {
	*Host
	lost          bool    // in a forecast
	capacity      int64   // Memory, or what it would be after a purchase
	memory        int64   // of the copies that it has or will get
	stoppedMemory int64   // of the copies of stopped pooled guests; only ranks hosts that have capacity
	disk          int64   // free space once its copies have synced
	named         Storage // the same for named storage
	cpus          int     // of the guests that run there
}

// entry is a guest with its placement.
type entry struct {
	*Guest
	primary int // None if it does not run
	replica int // where its replica is or is about to be, or None
	// needsHost is true if it needs a host for its replica. If replica is set anyway, that is a host that its daemons
	// keep trying for lack of a better one.
	needsHost bool
}

func (a *account) present() bool       { return a.Responding && !a.lost }
func (a *account) accepting() bool     { return a.open() && !a.lost }
func (a *account) overcommitted() bool { return a.memory > a.capacity }

// newLedger returns a ledger with the pool's current placement.
func newLedger(p *Pool) *ledger {
	l := &ledger{hosts: make([]account, len(p.Hosts)), guests: make([]entry, len(p.Guests))}
	for h := range p.Hosts {
		l.hosts[h] = account{Host: &p.Hosts[h], capacity: p.Hosts[h].Memory, disk: p.Hosts[h].Disk, named: p.Hosts[h].Named}
	}
	for i := range p.Guests {
		g, e := &p.Guests[i], &l.guests[i]
		*e = entry{Guest: g, primary: None, replica: None}
		if g.State == Stopped {
			for _, h := range g.Hosts {
				if g.Pooled {
					l.hosts[h].stoppedMemory += g.Memory
				}
			}
			continue
		}
		if e.primary = g.Primary; e.primary != None {
			l.hosts[e.primary].memory += g.Memory
			l.hosts[e.primary].cpus += g.CPUs
		}
		if g.MovingTo != None && g.MovingTo != g.Replica {
			l.reserve(e, g.MovingTo, 1)
		}
		switch {
		case g.State >= Degraded, g.Replica != None && l.keeps(e, g.Replica):
			l.placeReplica(e, g.Replica)
		case g.MovingTo == None:
			l.inherit(e)
		}
	}
	// A replica that is still syncing can move elsewhere at no loss. Before the sync starts, its host may be down
	// without that being known yet, and the capacity that fixed guests are about to take would be given away.
	for i := range l.guests {
		if e := &l.guests[i]; e.Pooled && e.State == Solo && e.Replica != None && e.replica == e.Replica && (l.hosts[e.replica].overcommitted() || e.excludes(e.replica)) {
			e.needsHost = true
		}
	}
	return l
}

// keeps reports whether a guest's daemons would put its replica on a host of its list.
func (l *ledger) keeps(e *entry, host int) bool {
	return host != e.primary && l.hosts[host].accepting() && !e.Ineligible.Has(host)
}

// inherit gives a guest without a replica the host that its daemons choose by themselves: the first eligible one of its
// list. They ignore memory.
func (l *ledger) inherit(e *entry) {
	tried := None
	for _, h := range e.Hosts {
		if l.keeps(e, h) && (e.Pooled || !l.diskFull(e, h)) {
			l.placeReplica(e, h)
			return
		}
		if tried == None && h != e.primary && l.hosts[h].accepting() {
			tried = h
		}
	}
	if e.needsHost = true; e.Pooled {
		l.placeReplica(e, tried)
	}
}

// placeReplica assigns a guest's replica to a host, or to None, and frees the memory that it had elsewhere. Its old
// disks stay where they are.
func (l *ledger) placeReplica(e *entry, host int) {
	if e.replica != None {
		l.reserve(e, e.replica, -1)
	}
	if e.replica = host; host != None {
		l.reserve(e, host, 1)
	}
}

func (l *ledger) reserve(e *entry, host int, times int64) {
	a := &l.hosts[host]
	a.memory += times * e.Memory
	// A complete copy needs no more space. Nothing is copied to an ineligible host or from a lost one, so running guests get
	// that space.
	stranded := e.State == Down && e.Primary != None && !l.hosts[e.Primary].Responding
	if (e.State < Degraded || host != e.Replica) && !e.Ineligible.Has(host) && !stranded {
		a.disk -= times * e.needs(host)
		a.named = a.named.after(e.Guest, host, times)
	}
}

// blocker is the reason why a host can't get a copy of a guest.
type blocker int

const (
	notBlocked blocker = iota
	hasCopy            // it already has one
	closed             // it accepts no copies of any guest
	outside
	ineligible
	noMemory
	noDisk
)

func (l *ledger) blocker(e *entry, host int) blocker {
	switch a := &l.hosts[host]; {
	case host == e.primary || host == e.replica:
		return hasCopy
	case !a.accepting():
		return closed
	case e.excludes(host):
		return outside
	case e.Ineligible.Has(host):
		return ineligible
	case a.memory+e.Memory > a.capacity:
		return noMemory
	case l.diskFull(e, host):
		return noDisk
	}
	return notBlocked
}

// diskFull reports whether a host lacks space for a guest's disks.
func (l *ledger) diskFull(e *entry, host int) bool {
	return e.needs(host) > max(l.hosts[host].disk, 0) || l.hosts[host].named.short(e.Guest, host)
}

// sameRoom reports whether a guest's rule requires two server rooms, and a replica on host is not known to be in a
// second one.
func (l *ledger) sameRoom(e *entry, host int) bool {
	if !e.twoRooms || e.primary == None {
		return false
	}
	here, there := l.hosts[e.primary].Room, l.hosts[host].Room
	return here == there || here == "" || there == ""
}

// antiAffinityConflicts counts a guest's anti-affinity guests that run on a host, and those that have either copy
// there.
func (l *ledger) antiAffinityConflicts(e *entry, host int) (run, copies int) {
	for _, o := range e.antiAffinity {
		switch host {
		case l.guests[o].primary:
			run, copies = run+1, copies+1
		case l.guests[o].replica:
			copies++
		}
	}
	return run, copies
}

// utilization returns the share of a host's memory that is used after adding more bytes, in parts per million.
func (a *account) utilization(more int64) int64 {
	return (a.memory + more) >> 10 * 1_000_000 / max(a.capacity>>10, 1)
}

// best returns the most suitable host for a copy among the eligible ones that enough accepts, or None. It ignores
// roles, so that no switchover changes a forecast.
func (l *ledger) best(e *entry, enough func(host int) bool) int {
	best, least := None, int64(0)
	for h := range l.hosts {
		if l.blocker(e, h) != notBlocked || enough != nil && !enough(h) {
			continue
		}
		// The criteria, by descending weight: network, server rooms, backup plan, anti-affinity, existing disks, free
		// memory.
		_, copies := l.antiAffinityConflicts(e, h)
		a := &l.hosts[h]
		rank := boolToInt(e.NoNetwork.Has(h))<<61 | boolToInt(l.sameRoom(e, h))<<60 | boolToInt(!e.Pinned.Has(h))<<59 | int64(copies)<<44 | boolToInt(e.isNewOn(h))<<43 | min(a.utilization(e.Memory+a.stoppedMemory), 1<<42)
		if best == None || rank < least {
			best, least = h, rank
		}
	}
	return best
}

func boolToInt(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

// awaitsHost reports whether one of a guest's hosts may return shortly. That host has most of the guest's disks, which
// would take hours to copy to another.
func (l *ledger) awaitsHost(e *entry) bool {
	return e.replica == None && slices.ContainsFunc(e.Hosts, func(h int) bool { return h != e.primary && l.hosts[h].Awaited })
}

// placeReplicas assigns hosts to the pooled guests that need one for a replica, until placed returns false. If wait is
// true, guests whose host may return are skipped.
//
// The order depends on nothing that a step changes. So a caller that executes the first step and asks again gets the
// second one.
func (l *ledger) placeReplicas(wait bool, placed func(guest, before int) (more bool)) {
	l.queue = l.queue[:0]
	for i := range l.guests {
		if e := &l.guests[i]; e.needsHost && e.Pooled && e.State >= Solo && e.MovingTo == None && e.primary != None && l.hosts[e.primary].present() && !(wait && l.awaitsHost(e)) {
			l.queue = append(l.queue, i)
		}
	}
	slices.SortFunc(l.queue, func(i, j int) int { // those with restricted hosts first, then the large ones
		a, b := &l.guests[i], &l.guests[j]
		return cmp.Or(cmp.Compare(boolToInt(a.excluded == nil), boolToInt(b.excluded == nil)), cmp.Compare(b.Memory, a.Memory), cmp.Compare(i, j))
	})
	for n := 0; n < len(l.queue); n++ {
		e := &l.guests[l.queue[n]]
		if !e.needsHost || e.replica != None && l.keeps(e, e.replica) && !e.excludes(e.replica) && !l.hosts[e.replica].overcommitted() {
			e.needsHost = false // others may have freed capacity on its host
			continue
		}
		before, to := e.replica, l.best(e, nil)
		if to == None {
			continue
		}
		l.placeReplica(e, to)
		if e.needsHost = false; !placed(l.queue[n], before) {
			return
		}
		if before != None {
			n = -1 // the freed capacity may suit an earlier guest
		}
	}
}
