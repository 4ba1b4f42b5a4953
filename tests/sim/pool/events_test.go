package pool

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/placement"
)

var (
	rooms      = []string{"north", "south", "north", "south", ""}
	labels     = []string{"licensed"}
	hostNames  = named(hostsMax, func(i int) string { return "h" + string(rune('a'+i)) })
	guestNames = named(guestsMax, func(i int) string { return fmt.Sprintf("g%02d", i) })
)

func named(n int, name func(int) string) (all []string) {
	for i := range n {
		all = append(all, name(i))
	}
	return all
}

// run makes a cluster, and has some things happen to it.
func (w *world) run() {
	w.honest, w.now = !w.chance(3), 10
	w.leaders = w.leaders[:1+w.IntN(4)/3]
	for range 3 + w.IntN(5) {
		w.addHost()
	}
	for range 2 + w.IntN(2*len(w.hosts)) {
		w.addGuest()
	}
	rests := w.rest()
	for range 5 {
		w.count.events++
		w.event(rests)
		if rests = !w.chance(4); rests {
			w.rest()
		} else { // the next thing happens in the middle of it
			for ticks := 1 + w.IntN(10); ticks > 0 && !slices.ContainsFunc(w.guests, func(g guest) bool { return g.coming != none }); ticks-- {
				w.settle(1)
			}
		}
	}
	if !rests {
		w.rest()
	}
}

func (w *world) event(rests bool) {
	for i := range w.guests {
		w.guests[i].moves, w.guests[i].begun = 0, 0
	}
	h, g, kind := w.IntN(len(w.hosts)), &w.guests[w.IntN(len(w.guests))], w.IntN(12)
	if w.logf != nil {
		w.logf("%d: event %d about %s or %s, to\n%v", w.now, kind, w.hosts[h].name, g.name, w)
	}
	switch t := &w.hosts[h]; {
	case kind < 4 && t.up && rests && w.honest:
		w.loseAsForecast(h)
	case kind < 4 && t.up:
		w.lose(h)
	case kind < 6:
		w.repair()
	case kind == 6:
		t.worked = !t.worked
	case kind == 7 && rests && w.honest:
		w.buy()
	case kind == 7:
		w.addHost()
	case kind == 8:
		w.addGuest()
	case kind == 9 && g.coming == none: // also of a guest that was fixed
		g.rule = w.newRule(g)
		w.rulesChange()
	case kind == 10 && g.state == placement.Stopped:
		g.state = placement.Down
	case kind == 10 && g.coming == none:
		g.state, g.replica, g.planned = placement.Stopped, none, false
	case kind == 11 && !w.honest:
		w.cut(h, w.IntN(len(w.hosts)))
	case kind == 11: // more or less is given to guests
		t.memory += int64(w.IntN(5)-2) * 4 * gib
		t.memory = max(t.memory, 8*gib)
	}
}

// repair brings a host back.
func (w *world) repair() {
	for h := range w.hosts {
		if t := &w.hosts[h]; !t.up || t.worked {
			t.up, t.worked = true, false
			return
		}
	}
}

// cut breaks the link between two hosts. A guest that is mirrored over it goes on alone.
func (w *world) cut(a, b int) {
	w.hosts[a].cut[b], w.hosts[b].cut[a] = true, true
	for i := range w.guests {
		if g := &w.guests[i]; g.replica != none && w.hosts[g.primary].cut[g.replica] {
			if g.coming != none {
				w.giveUp(g)
			}
			g.state, g.replica, g.changed, g.planned = placement.Solo, none, w.now, false
		}
	}
}

func (w *world) rulesChange() {
	for _, l := range w.leaders {
		l.stale = true
	}
}

func (w *world) addHost() *host {
	n := len(w.hosts)
	if n == hostsMax {
		return &w.hosts[n-1]
	}
	w.hosts = append(w.hosts, host{name: hostNames[n], room: rooms[w.IntN(len(rooms))], memory: int64(2+w.IntN(5)) * 8 * gib, free: int64(2+w.IntN(12)) * 100 * gib, cpus: 8 << w.IntN(3), up: true})
	h := &w.hosts[n]
	if !w.chance(3) {
		h.labels = labels
	}
	if !w.honest && w.chance(3) {
		h.boasts, h.free = h.free, h.free/4
	}
	if !w.honest && n > 0 && w.chance(4) {
		w.cut(n, w.IntN(n))
	}
	w.rulesChange()
	for _, l := range w.leaders {
		l.reported[n] = report{true, h.free + h.boasts}
	}
	return h
}

func (w *world) newRule(g *guest) *placement.Rule {
	r := &placement.Rule{}
	if w.chance(8) {
		r.Labels = labels
	}
	if w.chance(10) {
		r.Hosts = hostNames[w.IntN(2):][:2+w.IntN(3)]
	}
	if w.chance(4) {
		r.Rooms = 2
	}
	for w.chance(4) {
		if other := guestNames[w.IntN(len(w.guests))]; other != g.name && !slices.Contains(r.Apart, other) {
			r.Apart = append(r.Apart, other)
		}
	}
	return r
}

// addGuest has an operator create a guest: in the pool, or on hosts chosen without checking their memory.
func (w *world) addGuest() {
	n := len(w.guests)
	if n == guestsMax {
		return
	}
	w.guests = append(w.guests, guest{name: guestNames[n], memory: gib << w.IntN(5), disk: int64(w.IntN(4)) * 40 * gib, cpus: 1 << w.IntN(3), primary: none, replica: none, coming: none})
	g := &w.guests[n]
	if w.chance(8) {
		g.unfit = g.unfit.With(w.IntN(len(w.hosts)))
	}
	w.rulesChange()
	if n == 0 || w.chance(8) {
		g.unfit, g.list = nil, w.Perm(len(w.hosts))[:1+w.IntN(3)]
	} else {
		g.rule = w.newRule(g)
		first, second, err := placement.Choose(w.view(w.leaders[0]), n)
		if err != nil {
			w.guests = w.guests[:n]
			w.rulesChange()
			return
		}
		g.list = []int{first, second}
		w.checkPlace(g, first)
		w.checkPlace(g, second)
	}
	g.primary, g.state = g.list[0], placement.Down
	g.has[g.primary], w.hosts[g.primary].free = true, max(0, w.hosts[g.primary].free-g.disk)
	for _, l := range w.leaders {
		w.listen(l)
	}
}

func (w *world) String() (text string) {
	for h, t := range w.hosts {
		text += fmt.Sprintf("  %d %s: up %v, worked %v, room %q %v, memory %d of %d, disk %d+%d\n", h, t.name, t.up, t.worked, t.room, t.labels, w.booked(h)/gib, t.memory/gib, t.free/gib, t.boasts/gib)
	}
	for _, g := range w.guests {
		text += fmt.Sprintf("  %s: state %d, list %v, on %d and %d, to %d, memory %d, disk %d, unfit %v, rule %v\n", g.name, g.state, g.list, g.primary, g.replica, g.coming, g.memory/gib, g.disk/gib, g.unfit, g.rule)
	}
	return text
}
