package pool

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/pollux-ha/pollux/cluster/placement"
)

const (
	none = placement.None
	gib  = 1 << 30

	hostsMax  = 16
	guestsMax = 32
	// Time goes by in ticks of ten seconds.
	awaitTicks = 3
)

type host struct {
	name, room string
	labels     []string
	memory     int64
	free       int64 // on its disk
	boasts     int64 // by how much it is wrong about that
	cpus       int
	up, worked bool // worked: in maintenance
	downSince  int
	cut        [hostsMax]bool // no replication link leads there
}

type guest struct {
	name         string
	memory, disk int64
	cpus         int
	rule         *placement.Rule
	unfit        placement.Set

	state            placement.State // never Spoilt
	list             []int
	primary, replica int
	coming           int // the host to which its disks are being pre-seeded
	left             int // ticks until a sync or a pre-seed is done
	planned          bool
	has, unable      [hostsMax]bool // hosts with its disks; those on which a sync has failed
	refused          [hostsMax]bool // those that the placer does not try for a while
	changed          int            // the tick
	moves, begun     int            // of its replica since the last event: those that came about, and all
}

type world struct {
	*rand.Rand
	mistake mistake
	count   *tally
	logf    func(string, ...any) // nil: no logging

	now     int
	hosts   []host
	guests  []guest
	leaders []*leader
	honest  bool // no host misreports its free space, and all links work
	stirred int  // when a guest last lacked a copy that was on its way
	evened  bool // since the last event no replica has moved but to even the hosts out
}

// failure ends a run.
type failure string

func (w *world) fail(rule, format string, a ...any) {
	panic(failure(rule + ": " + fmt.Sprintf(format, a...)))
}

func (w *world) chance(n int) bool { return w.IntN(n) == 0 }

func (w *world) takes(h int) bool { return w.hosts[h].up && !w.hosts[h].worked }

// spaceFor reports whether a guest's disks fit on a host.
func (w *world) spaceFor(g *guest, h int) bool { return g.has[h] || g.disk <= w.hosts[h].free }

// begin begins to copy a guest's disks to a host, if that can be done.
func (w *world) begin(g *guest, h int) bool {
	if !w.takes(h) || w.hosts[g.primary].cut[h] || !w.spaceFor(g, h) {
		return false
	}
	if !g.has[h] {
		g.has[h] = true
		w.hosts[h].free -= g.disk
	}
	g.left = 1 + w.IntN(2)
	return true
}

// lose is the sudden loss of a host, with the failovers that follow.
func (w *world) lose(h int) {
	w.hosts[h].up, w.hosts[h].downSince = false, w.now
	for i := range w.guests {
		g := &w.guests[i]
		if g.coming != none && (h == g.primary || h == g.replica || h == g.coming) {
			w.giveUp(g)
		}
		switch {
		case g.state < placement.Solo:
		case g.primary == h && g.state == placement.Protected:
			g.state, g.primary, g.replica, g.changed = placement.Solo, g.replica, none, w.now
		case g.primary == h:
			g.state, g.replica, g.planned = placement.Down, none, false
		case g.replica == h:
			g.state, g.replica, g.changed, g.planned = placement.Solo, none, w.now, false
		}
	}
}

func (w *world) giveUp(g *guest) { g.list, g.coming = []int{g.primary, g.replica}, none }

// daemons does what hosts do without the placer, for one tick. It reports that something was done, or is under way.
func (w *world) daemons() (busy bool) {
	for i := range w.guests {
		switch g := &w.guests[i]; {
		case g.state == placement.Down && w.takes(g.primary):
			g.state, g.changed, busy = placement.Solo, w.now, true
		case g.state == placement.Solo:
			busy = w.protect(g) || busy
		case g.state != placement.Protected:
		case g.coming != none:
			w.preseed(g)
			busy = true
		case w.hosts[g.primary].worked && w.takes(g.replica):
			g.primary, g.replica, g.changed, busy = g.replica, g.primary, w.now, true
		}
	}
	return busy
}

// protect fills a replica on the first host of the list that can have one.
func (w *world) protect(g *guest) (busy bool) {
	if g.replica != none && w.takes(g.replica) {
		if w.stirred = w.now; g.left == 0 {
			g.state, g.changed, g.planned = placement.Protected, w.now, false
		} else {
			g.left--
		}
		return true
	}
	g.replica = none
	for _, h := range g.list {
		if h == g.primary || !w.takes(h) || g.unfit.Has(h) {
			continue
		}
		if w.begin(g, h) {
			g.replica, g.unable[h], w.stirred = h, false, w.now
			return true
		}
		busy, g.unable[h] = busy || !g.unable[h], true
	}
	return busy
}

// preseed goes on with a move. In the end the guest lets go of its replica, and is without one while its memory is copied.
func (w *world) preseed(g *guest) {
	switch w.stirred = w.now; {
	case !w.takes(g.coming), g.left == none && !w.begin(g, g.coming):
		g.refused[g.coming] = true
		w.giveUp(g)
	case g.left > 0:
		g.left--
	default:
		w.checkLetGo(g)
		g.state, g.list, g.replica, g.coming, g.planned, g.changed = placement.Solo, []int{g.primary, g.coming}, g.coming, none, true, w.now
		g.moves++
	}
}

// booked is the memory that a host has to have for the copies that are there, and for those that the pool's lists bring there.
func (w *world) booked(h int) (bytes int64) {
	for i := range w.guests {
		g := &w.guests[i]
		listed := g.rule != nil && g.replica == none && len(g.list) == 2 && slices.Contains(g.list, h)
		if g.state != placement.Stopped && (g.primary == h || g.replica == h || g.coming == h || listed) {
			bytes += g.memory
		}
	}
	return bytes
}

// lacks reports whether a guest should have a copy, and has none.
func (g *guest) lacks() bool {
	return g.state != placement.Stopped && g.state != placement.Protected && (g.rule != nil || len(g.list) > 1)
}

// settle lets time go by until nothing happens any more, or for so many ticks.
func (w *world) settle(ticks int) (rests bool) {
	for calm := 0; ticks > 0; ticks-- {
		w.now++
		stepped := w.lead()
		if busy := w.daemons(); busy || stepped || w.awaits() {
			calm = 0
		} else if calm++; calm == 2 { // by then all views reflect it, and no host is awaited
			return true
		}
	}
	return false
}

func (w *world) awaits() bool {
	return slices.ContainsFunc(w.hosts, func(h host) bool { return !h.up && w.now-h.downSince <= awaitTicks })
}
