package placement

import (
	"cmp"
	"slices"
)

// ledger is who has what where, while steps are tried out on a pool. The pool itself stays as it is.
type ledger struct {
	hosts  []account
	guests []entry
	queue  []int // kept for its room
}

// account is a host with what it has.
type account struct {
	*Host
	lost     bool    // in a forecast
	capacity int64   // Memory, or what it would be after a purchase
	memory   int64   // of the copies that it has or gets
	resting  int64   // of those of stopped guests of the pool, which only decides between hosts that have room
	disk     int64   // that is free once its copies are filled
	named    Storage // the same
	cpus     int     // of the guests that run there
}

// entry is a guest with where it is.
type entry struct {
	*Guest
	primary int // None: it does not run
	replica int // where its replica is or is about to be; None
	// homeless says that it wants a host for its replica. If it has one all the same, that is one that its daemons keep trying for want of a better one.
	homeless bool
}

func (a *account) there() bool { return a.Answers && !a.lost }
func (a *account) takes() bool { return a.open() && !a.lost }
func (a *account) over() bool  { return a.memory > a.capacity }

// newLedger books all that is there.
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
					l.hosts[h].resting += g.Memory
				}
			}
			continue
		}
		if e.primary = g.Primary; e.primary != None {
			l.hosts[e.primary].memory += g.Memory
			l.hosts[e.primary].cpus += g.CPUs
		}
		if g.Coming != None && g.Coming != g.Replica {
			l.book(e, g.Coming, 1)
		}
		switch {
		case g.State >= Spoilt, g.Replica != None && l.keeps(e, g.Replica):
			l.seat(e, g.Replica)
		case g.Coming == None:
			l.inherit(e)
		}
	}
	// Nothing is lost yet if a replica goes elsewhere that is being filled. Before that its host may be lost without anybody knowing, and then the room
	// that fixed guests are about to take would be given away.
	for i := range l.guests {
		if e := &l.guests[i]; e.Pooled && e.State == Solo && e.Replica != None && e.replica == e.Replica && (l.hosts[e.replica].over() || e.excludes(e.replica)) {
			e.homeless = true
		}
	}
	return l
}

// keeps says whether a guest's daemons would have its replica on a host of its list.
func (l *ledger) keeps(e *entry, host int) bool {
	return host != e.primary && l.hosts[host].takes() && !e.Barred.Has(host)
}

// inherit gives a guest without a replica the host that its daemons take by themselves: the first of its list that can. They don't look at memory.
func (l *ledger) inherit(e *entry) {
	tried := None
	for _, h := range e.Hosts {
		if l.keeps(e, h) && (e.Pooled || !l.full(e, h)) {
			l.seat(e, h)
			return
		}
		if tried == None && h != e.primary && l.hosts[h].takes() {
			tried = h
		}
	}
	if e.homeless = true; e.Pooled {
		l.seat(e, tried)
	}
}

// seat books a guest's replica on a host, or on None, and frees the memory that it had elsewhere. Its old disks stay where they are.
func (l *ledger) seat(e *entry, host int) {
	if e.replica != None {
		l.book(e, e.replica, -1)
	}
	if e.replica = host; host != None {
		l.book(e, host, 1)
	}
}

func (l *ledger) book(e *entry, host int, times int64) {
	a := &l.hosts[host]
	a.memory += times * e.Memory
	// A whole copy has what it needs. Nothing comes where none can be, nor from a host that is lost: guests that run get that room.
	stranded := e.State == Down && e.Primary != None && !l.hosts[e.Primary].Answers
	if (e.State < Spoilt || host != e.Replica) && !e.Barred.Has(host) && !stranded {
		a.disk -= times * e.needs(host)
		a.named = a.named.after(e.Guest, host, times)
	}
}

// hindrance is why a host can't get a copy of a guest.
type hindrance int

const (
	nothing hindrance = iota
	taken             // it has one
	closed            // it gets none of any guest
	outside
	barred
	noMemory
	noDisk
)

func (l *ledger) hindrance(e *entry, host int) hindrance {
	switch a := &l.hosts[host]; {
	case host == e.primary || host == e.replica:
		return taken
	case !a.takes():
		return closed
	case e.excludes(host):
		return outside
	case e.Barred.Has(host):
		return barred
	case a.memory+e.Memory > a.capacity:
		return noMemory
	case l.full(e, host):
		return noDisk
	}
	return nothing
}

// full says that a host has no room for a guest's disks.
func (l *ledger) full(e *entry, host int) bool {
	return e.needs(host) > max(l.hosts[host].disk, 0) || l.hosts[host].named.short(e.Guest, host)
}

// oneRoom says that a guest wants two rooms, and would not have them with its replica on a host.
func (l *ledger) oneRoom(e *entry, host int) bool {
	if !e.rooms || e.primary == None {
		return false
	}
	here, there := l.hosts[e.primary].Room, l.hosts[host].Room
	return here == there || here == "" || there == ""
}

// beside counts the guests that one is to be apart from and that run on a host, and those that have a copy of either kind there.
func (l *ledger) beside(e *entry, host int) (run, copies int) {
	for _, o := range e.apart {
		switch host {
		case l.guests[o].primary:
			run, copies = run+1, copies+1
		case l.guests[o].replica:
			copies++
		}
	}
	return run, copies
}

// fullness is how much of a host's memory is taken, with so much more, in parts of a million.
func (a *account) fullness(more int64) int64 {
	return (a.memory + more) >> 10 * 1_000_000 / max(a.capacity>>10, 1)
}

// best is the host that suits a copy most, among those that can have it and are good enough; None: there is none. Roles have no part in that, so no
// switchover changes a forecast.
func (l *ledger) best(e *entry, enough func(host int) bool) int {
	best, least := None, int64(0)
	for h := range l.hosts {
		if l.hindrance(e, h) != nothing || enough != nil && !enough(h) {
			continue
		}
		// What weighs most comes first: a network, the rooms, the backup plan, the guests to be apart from, disks that are there already, memory that is left.
		_, copies := l.beside(e, h)
		a := &l.hosts[h]
		rank := one(e.Poor.Has(h))<<61 | one(l.oneRoom(e, h))<<60 | one(!e.Pinned.Has(h))<<59 | int64(copies)<<44 | one(e.isNewOn(h))<<43 | min(a.fullness(e.Memory+a.resting), 1<<42)
		if best == None || rank < least {
			best, least = h, rank
		}
	}
	return best
}

func one(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

// waits says that a host of a guest may be back in a moment. It has most of the guest's disks then, which another one would need hours for.
func (l *ledger) waits(e *entry) bool {
	return e.replica == None && slices.ContainsFunc(e.Hosts, func(h int) bool { return h != e.primary && l.hosts[h].Awaited })
}

// fill gives hosts to the guests of the pool that want one for a replica, until gave says to stop. patient has those wait whose host may come back.
//
// Their order depends on nothing that a step changes. So whoever carries out the first step and asks anew gets the second one.
func (l *ledger) fill(patient bool, gave func(guest, before int) (more bool)) {
	l.queue = l.queue[:0]
	for i := range l.guests {
		if e := &l.guests[i]; e.homeless && e.Pooled && e.State >= Solo && e.Coming == None && e.primary != None && l.hosts[e.primary].there() && !(patient && l.waits(e)) {
			l.queue = append(l.queue, i)
		}
	}
	slices.SortFunc(l.queue, func(i, j int) int { // those with few hosts to choose from, then the large ones
		a, b := &l.guests[i], &l.guests[j]
		return cmp.Or(cmp.Compare(one(a.outside == nil), one(b.outside == nil)), cmp.Compare(b.Memory, a.Memory), cmp.Compare(i, j))
	})
	for n := 0; n < len(l.queue); n++ {
		e := &l.guests[l.queue[n]]
		if !e.homeless || e.replica != None && l.keeps(e, e.replica) && !e.excludes(e.replica) && !l.hosts[e.replica].over() {
			e.homeless = false // others may have made room where it is
			continue
		}
		before, to := e.replica, l.best(e, nil)
		if to == None {
			continue
		}
		l.seat(e, to)
		if e.homeless = false; !gave(l.queue[n], before) {
			return
		}
		if before != None {
			n = -1 // what it has left may do for one before it
		}
	}
}
