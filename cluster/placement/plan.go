package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// MaxPlanSteps limits the steps of a plan.
const MaxPlanSteps = 50

// Plan lists the steps that would be taken from now on, if no host came back and nothing else happened.
type Plan struct {
	Steps []Step `json:"steps"`
	// More is true if further steps follow.
	More bool `json:"more,omitempty"`
	// Waits explains what is delaying steps now.
	Waits []string `json:"waits,omitempty"`
}

// NewPlan computes the plan of a pool.
func NewPlan(p *Pool) Plan {
	plan := Plan{Steps: []Step{}, Waits: newLedger(p).waitReasons(p)}
	later := Pool{Hosts: slices.Clone(p.Hosts), Guests: slices.Clone(p.Guests)}
	for h := range later.Hosts {
		later.Hosts[h].Awaited = false
	}
	for {
		later.finish()
		s, due := Next(&later)
		if !due || len(plan.Steps) == MaxPlanSteps {
			plan.More = due
			return plan
		}
		plan.Steps = append(plan.Steps, s)
		g := &later.Guests[later.Find(s.Guest)]
		to := later.Host(s.To)
		if s.Do == Switch {
			g.Primary, g.Replica = g.Replica, g.Primary
		} else {
			g.Hosts = []int{g.Primary, to}
			later.complete(g, to)
		}
	}
}

// finish simulates the completion of all moves and syncs in progress.
func (p *Pool) finish() {
	l := newLedger(p)
	for i := range p.Guests {
		g, e := &p.Guests[i], &l.guests[i]
		switch g.Cooldown = false; {
		case g.MovingTo != None:
			g.Hosts = []int{g.Primary, g.MovingTo}
			p.complete(g, g.MovingTo)
		case g.State == Solo && e.replica != None && !e.needsHost:
			p.complete(g, e.replica)
		}
	}
}

// complete marks a guest as protected by a replica on a host.
func (p *Pool) complete(g *Guest, host int) {
	p.Hosts[host].Disk -= g.needs(host)
	p.Hosts[host].Named = p.Hosts[host].Named.after(g, host, 1)
	g.Copies = append([]Copy{{host, g.Disk, g.Named}}, g.Copies...)
	g.State, g.Replica, g.MovingTo = Protected, host, None
}

// UnderWay reports whether a pooled guest is moving its replica, or is getting one.
func UnderWay(p *Pool) bool {
	return slices.ContainsFunc(newLedger(p).guests, func(e entry) bool {
		return e.Pooled && (e.MovingTo != None || e.State == Solo && e.replica != None && !e.Ineligible.Has(e.replica))
	})
}

func (l *ledger) waitReasons(p *Pool) (all []string) {
	var awaited []string
	for h := range l.hosts {
		if l.hosts[h].Awaited {
			awaited = append(awaited, l.hosts[h].Name)
		}
	}
	if len(awaited) > 0 {
		all = append(all, "still waiting for "+listSome(awaited)+", because a host that returns needs only a short resync")
	}
	if p.Replacing {
		all = append(all, "a host is being replaced")
	}
	if g, _ := l.findUnprotected(); g != None {
		all = append(all, "no replica moves while guest "+l.guests[g].Name+" has none")
	}
	for i := range l.guests {
		if e := &l.guests[i]; e.MovingTo != None {
			return append(all, "the replica of guest "+e.Name+" is moving to "+l.hosts[e.MovingTo].Name)
		}
	}
	return all
}

// Choose finds the two hosts for a new guest, which is in the pool as a stopped one. It starts on the first. If it has
// a Primary, that is the first regardless of capacity, because the guest's image is there.
func Choose(p *Pool, guest int) (first, second int, err error) {
	l := newLedger(p)
	e := &l.guests[guest]
	for i := range l.guests { // its anti-affinity guests may not have started yet either
		if o := &l.guests[i]; o.State == Stopped && i != guest && len(o.Hosts) > 1 {
			o.primary, o.replica = o.Hosts[0], o.Hosts[1]
		}
	}
	given := e.Primary != None
	if e.primary = e.Primary; !given {
		e.primary = l.best(e, func(h int) bool { return !e.twoRooms || l.hosts[h].Room != "" })
	}
	if e.primary == None {
		e.primary = l.best(e, nil)
	}
	if e.primary == None {
		return None, None, fmt.Errorf("no host is eligible: %s", l.blockerText(e))
	}
	if first, second = e.primary, l.best(e, nil); second == None {
		return None, None, fmt.Errorf("it needs two hosts, and only %s is left: %s", l.hosts[first].Name, l.blockerText(e))
	}
	a, b := &l.hosts[first], &l.hosts[second]
	here, _ := l.antiAffinityConflicts(e, first)
	there, _ := l.antiAffinityConflicts(e, second)
	if !given && (there < here || there == here && (b.cpus+e.CPUs)*max(a.CPUs, 1) < (a.cpus+e.CPUs)*max(b.CPUs, 1)) {
		first, second = second, first
	}
	return first, second, nil
}

// blockerText explains why no further host can get a copy of a guest.
func (l *ledger) blockerText(e *entry) string {
	var hosts [noDisk + 1][]string
	for h := range l.hosts {
		why := l.blocker(e, h)
		hosts[why] = append(hosts[why], l.hosts[h].Name)
	}
	var all []string
	for why, text := range [...]string{
		closed: "unreachable or quarantined", outside: "excluded by its rule", ineligible: "missing a required resource", noMemory: "not enough memory", noDisk: "not enough disk space",
	} {
		if text != "" && len(hosts[why]) > 0 {
			all = append(all, text+" ("+listSome(hosts[why])+")")
		}
	}
	if len(all) == 0 {
		return "there is no other host"
	}
	return strings.Join(all, "; ")
}

// listSome lists the first few names.
func listSome(names []string) string { return textfmt.Some(names, 3) }
