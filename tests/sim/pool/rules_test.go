package pool

import (
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/placement"
)

// The rules, by the names that failures have.
const (
	withinCapacity = "no host gets more than its capacity"
	within         = "a guest gets only hosts that may have it"
	fixed          = "a fixed guest is left alone"
	patient        = "a host is waited for"
	oneAtOnce      = "a copy is given up only while all others are there"
	rest           = "it comes to rest"
	homes          = "no guest is without a copy while a host has capacity"
	kept           = "rules are kept where one step does it"
	foreseen       = "what is forecast is what happens"
	bought         = "what is to be bought is enough"
)

func (w *world) allows(g *guest, h int) bool {
	t, r := &w.hosts[h], g.rule
	return (r.Hosts == nil || slices.Contains(r.Hosts, t.name)) && (r.Labels == nil || t.labels != nil)
}

// checkPlace is about a host that is to get a copy.
func (w *world) checkPlace(g *guest, h int) {
	if !w.allows(g, h) || g.unfit.Has(h) || w.hosts[h].worked {
		w.fail(within, "%s gets %s", g.name, w.hosts[h].name)
	}
	if booked := w.booked(h); !slices.Contains(g.list, h) || g.state == placement.Stopped {
		if booked+g.memory > w.hosts[h].memory {
			w.fail(withinCapacity, "%s gets %s, with %d of %d GiB taken", w.hosts[h].name, g.name, booked/gib, w.hosts[h].memory/gib)
		}
	}
}

func (w *world) checkStep(l *leader, g *guest, to int) {
	s := l.step
	if g.rule == nil {
		w.fail(fixed, "%s %s", g.name, s.Text())
	}
	if s.Do == placement.Protect || s.Do == placement.Move {
		w.checkPlace(g, to)
	}
	switch s.Do {
	case placement.Protect:
		if g.state != placement.Solo {
			w.fail(oneAtOnce, "%s has a copy, and gets another host for it", g.name)
		}
		for _, h := range g.list {
			if t := &w.hosts[h]; len(g.list) == 2 && !t.up && !l.reported[h].answers && !t.worked && w.now-t.downSince < awaitTicks {
				w.fail(patient, "%s gives up %s after %d ticks", g.name, t.name, w.now-t.downSince)
			}
		}
	case placement.Move:
		for i := range w.guests {
			if o := &w.guests[i]; o.lacks() || o.coming != none {
				w.fail(oneAtOnce, "the replica of %s moves, while %s has none or moves it", g.name, o.name)
			}
		}
		w.evened = w.evened && strings.Contains(s.Why, "twice the memory utilization")
		// A move that its new host fails leaves the replica where it is, and costs no protection. Each host may do that twice.
		if g.begun++; g.moves == 4 || g.begun > 4+2*len(w.hosts) {
			w.fail(rest, "the replica of %s has moved %d times, and is to move for the %dth time", g.name, g.moves, g.begun)
		}
	case placement.Switch:
		if g.state != placement.Protected || to != g.replica || !w.allows(g, to) || w.hosts[to].worked {
			w.fail(within, "%s is to run on %s", g.name, s.To)
		}
		if w.allows(g, g.primary) && w.company(g, to) > w.company(g, g.primary) {
			w.fail(kept, "%s is to run on %s, beside guests that it is to be apart from", g.name, s.To)
		}
	}
}

// checkLetGo checks the point at which a move removes protection.
func (w *world) checkLetGo(g *guest) {
	for i := range w.guests {
		// One that has started in this very tick is not known to the leader yet.
		if o := &w.guests[i]; o.lacks() && (o.planned || o.changed < w.now) && g.rule != nil {
			w.fail(oneAtOnce, "%s lets go of its replica, and %s has none", g.name, o.name)
		}
	}
}

// company counts the guests that run on a host, and that a rule keeps apart from one.
func (w *world) company(g *guest, h int) (n int) {
	parts := func(a, b *guest) bool { return a.rule != nil && slices.Contains(a.rule.Apart, b.name) }
	for i := range w.guests {
		if o := &w.guests[i]; o.state != placement.Stopped && o.primary == h && (parts(g, o) || parts(o, g)) {
			n++
		}
	}
	return n
}

// home finds a host that could have a guest's copy, and that is good enough; none: there is none.
func (w *world) home(g *guest, enough func(h int) bool) int {
	for h := range w.hosts {
		if h != g.primary && h != g.replica && w.takes(h) && w.allows(g, h) && !g.unfit.Has(h) && !w.hosts[g.primary].cut[h] && w.spaceFor(g, h) &&
			w.booked(h)+w.spoken(h)+g.memory <= w.hosts[h].memory && enough(h) && !g.unable[h] && !g.refused[h] {
			return h
		}
	}
	return none
}

// spoken is the memory that guests may take on a host at any time because it is in their lists, and that booked does
// not count.
func (w *world) spoken(h int) (bytes int64) {
	for i := range w.guests {
		g := &w.guests[i]
		tries := g.rule == nil && g.state == placement.Down || g.rule != nil && len(g.list) > 2 && g.lacks() && g.replica == none
		if tries && g.primary != h && slices.Contains(g.list, h) {
			bytes += g.memory
		}
	}
	return bytes
}

// forget has the time be over for which hosts that have failed a guest are not tried.
func (w *world) forget() {
	for i := range w.guests {
		clear(w.guests[i].refused[:])
	}
}

// rest waits until nothing happens any more, and checks how the cluster is then.
func (w *world) rest() bool {
	w.forget()
	if !w.settle(400) {
		w.fail(rest, "not within 400 ticks")
	}
	whole := !slices.ContainsFunc(w.guests, func(g guest) bool { return g.lacks() })
	for i := range w.guests {
		g := &w.guests[i]
		if g.rule == nil || g.state < placement.Solo {
			continue
		}
		if g.state == placement.Solo {
			w.count.bare++
			if h := w.home(g, func(int) bool { return true }); h != none {
				w.fail(homes, "%s has none, and %s has capacity", g.name, w.hosts[h].name)
			}
			continue
		}
		if w.takes(g.replica) && w.allows(g, g.replica) && (!w.allows(g, g.primary) || w.company(g, g.replica) < w.company(g, g.primary)) {
			w.fail(kept, "%s would keep its rule on its replica's host", g.name)
		}
		twoRooms := func(h int) bool {
			here, there := w.hosts[g.primary].room, w.hosts[h].room
			return g.rule.Rooms != 2 || here != there && here != "" && there != ""
		}
		misplaced := w.hosts[g.replica].worked || !w.allows(g, g.replica)
		if whole && (misplaced || !twoRooms(g.replica)) {
			if h := w.home(g, func(h int) bool { return misplaced || twoRooms(h) }); h != none {
				w.fail(kept, "the replica of %s would be better on %s", g.name, w.hosts[h].name)
			}
		}
	}
	return true
}

// foresee is the forecast of a cluster at rest.
func (w *world) foresee() *placement.Forecast {
	w.forget()
	p := w.view(w.leaders[0])
	w.mistake.forecast(p)
	defer w.rulesChange()
	return placement.NewForecast(p)
}

// loseAsForecast loses a host, and compares.
func (w *world) loseAsForecast(h int) {
	predicted := w.foresee().Hosts[h]
	w.lose(h)
	w.rest()
	var bare, stuck []string
	for i := range w.guests {
		switch g := &w.guests[i]; {
		case g.state != placement.Solo:
		case g.rule != nil:
			bare = append(bare, g.name)
		case len(g.list) > 1:
			stuck = append(stuck, g.name)
		}
	}
	if !slices.Equal(bare, predicted.Bare) || !slices.Equal(stuck, predicted.Fixed) {
		w.fail(foreseen, "without %s %v and %v were to have no copy, and %v and %v have none", predicted.Host, predicted.Bare, predicted.Fixed, bare, stuck)
	}
	w.count.forecasts++
	if len(bare) > 0 {
		w.count.short++
	}
}

// buy follows the advice on what to buy. Evening the hosts out afterwards does not undo it.
func (w *world) buy() {
	advice := w.foresee().Buy
	switch {
	case advice == nil || len(w.hosts)+advice.Hosts > hostsMax:
		w.addHost()
		return
	case advice.Hosts > 0 && (advice.MemoryBytes == 0 || w.chance(2)):
		for range advice.Hosts {
			h := w.addHost()
			h.memory, h.room, h.labels, h.free = advice.HostBytes, h.name, labels, 1<<50
		}
	default:
		for h := range w.hosts {
			w.hosts[h].memory += advice.MemoryBytes
		}
	}
	for _, l := range w.leaders {
		w.listen(l)
	}
	w.count.purchases++
	if f := w.foresee(); !f.Enough {
		w.fail(bought, "after %v: %s", advice, f.Sentence)
	}
	w.evened = !slices.ContainsFunc(w.guests, func(g guest) bool { return g.lacks() })
	w.rest()
	if f := w.foresee(); w.evened && !f.Enough {
		w.fail(bought, "after %v, and the moves that have followed: %s", advice, f.Sentence)
	}
}
