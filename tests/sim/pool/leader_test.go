package pool

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/placement"
)

// leader is a member that believes it is the leader. It knows what Raft has decided once it has its turn; the hosts'
// reports may be ten seconds old.
type leader struct {
	reported [hostsMax]report
	has      [guestsMax][hostsMax]bool

	pool  placement.Pool
	stale bool // the rules have to be applied anew
	bars  [guestsMax][hostsMax]bool
	kept  [guestsMax][hostsMax]placement.Copy

	step placement.Step // that it has decided on, while due
	term int
	due  bool
}

type report struct {
	answers bool
	free    int64
}

// listen has a leader ask all hosts.
func (w *world) listen(l *leader) {
	for h := range w.hosts {
		l.reported[h] = report{w.hosts[h].up, w.hosts[h].free + w.hosts[h].boasts}
	}
	for i := range w.guests {
		l.has[i] = w.guests[i].has
	}
}

// view returns the pool as a leader sees it.
func (w *world) view(l *leader) *placement.Pool {
	p := &l.pool
	p.On, p.Unsettled = true, w.now-w.stirred <= 1
	p.Hosts = p.Hosts[:0]
	for h := range w.hosts {
		t, reported := &w.hosts[h], l.reported[h]
		o := placement.Host{Name: t.name, Room: t.room, Labels: t.labels, Memory: t.memory, Disk: reported.free, CPUs: t.cpus, Responding: reported.answers}
		if o.Awaited = !reported.answers && (t.up || w.now-t.downSince < awaitTicks) && !t.worked; t.worked {
			o.ClosedReason, o.Drain = "it is in maintenance", true
		}
		p.Hosts = append(p.Hosts, o)
	}
	for len(p.Guests) < len(w.guests) {
		p.Guests = append(p.Guests, placement.Guest{})
	}
	p.Guests = p.Guests[:len(w.guests)]
	for i := range w.guests {
		g, o := &w.guests[i], &p.Guests[i]
		o.Name, o.Memory, o.Disk, o.CPUs, o.State = g.name, g.memory, g.disk, g.cpus, g.state
		o.Hosts, o.Alone, o.Primary, o.Replica, o.MovingTo = g.list, len(g.list) == 1, g.primary, g.replica, g.coming
		o.Cooldown, o.Copies, o.Ineligible = w.now-g.changed <= 1, l.kept[i][:0], l.bars[i][:len(w.hosts)]
		for h := range w.hosts {
			if o.Ineligible[h] = g.unfit.Has(h) || g.unable[h] || g.refused[h]; l.has[i][h] {
				o.Copies = append(o.Copies, placement.Copy{Host: h, Bytes: g.disk})
			}
		}
	}
	if l.stale {
		var rules [guestsMax]*placement.Rule
		for i := range w.guests {
			rules[i] = w.guests[i].rule
		}
		p.Apply(rules[:len(w.guests)])
		l.stale = false
	}
	w.mistake.view(p)
	return p
}

// lead has the leaders take their steps, one after the other, until none is due. It reports that there were some.
func (w *world) lead() (stepped bool) {
	for steps := 0; ; steps++ {
		if steps > 20*guestsMax {
			w.fail(rest, "steps don't end")
		}
		turn, any := false, false
		for _, l := range w.leaders {
			if l.due = false; turn && !w.mistake.noTurns {
				continue
			}
			if l.step, l.due = placement.Next(w.view(l)); l.due {
				turn, l.term = true, w.guests[l.pool.Find(l.step.Guest)].changed
			}
		}
		for _, l := range w.leaders {
			if l.due {
				w.mistake.step(w, &l.step)
				any = w.carryOut(l) || any
			}
		}
		if !any {
			break
		}
		stepped = true
		slices.Reverse(w.leaders)
	}
	for _, l := range w.leaders { // for the next tick
		w.listen(l)
	}
	return stepped
}

// carryOut runs the operation of a step, which is rejected as the real one would be.
func (w *world) carryOut(l *leader) (done bool) {
	s := l.step
	i, to := l.pool.Find(s.Guest), int(s.To[1]-'a')
	g := &w.guests[i]
	if w.logf != nil {
		w.logf("%d: %s %s: %s", w.now, s.Guest, s.Text(), s.Why)
	}
	switch {
	case g.changed != l.term, !w.hosts[to].up && s.Do != placement.CallOff:
		return false // the term is over, or the host is asked and does not answer
	case (s.Do == placement.Protect || s.Do == placement.Move) && !w.spaceFor(g, to):
		if w.honest && w.hosts[to].free == l.reported[to].free {
			w.fail(withinCapacity, "%s is to hold the disks of %s, and has reported that it has no space", s.To, g.name)
		}
		g.refused[to] = true
		w.count.refused++
		return true
	}
	w.checkStep(l, g, to)
	switch s.Do {
	case placement.Protect:
		for _, h := range g.list {
			g.refused[h] = g.refused[h] || g.unable[h]
		}
		g.list, g.replica, g.unable = []int{g.primary, to}, none, [hostsMax]bool{}
		w.count.fills++
	case placement.Trim:
		g.list = []int{g.primary, g.replica}
	case placement.Switch:
		g.primary, g.replica, g.changed = g.replica, g.primary, w.now
		w.count.switches++
	case placement.Move:
		g.list, g.coming, g.left = []int{g.primary, to, g.replica}, to, none
		w.count.moves++
	case placement.CallOff:
		w.giveUp(g)
		w.count.calledOff++
	}
	return true
}
