package pool

import (
	"flag"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/placement"
)

var (
	clusters = flag.Uint64("pool.clusters", 3000, "how many random clusters")
	from     = flag.Uint64("pool.from", 1, "the seed of the first")
)

// tally is what runs have met.
type tally struct {
	events, fills, moves, switches, calledOff, refused, bare, forecasts, short, purchases int
}

// runner keeps what one run after the other needs.
type runner struct {
	count   tally
	hosts   [hostsMax]host
	guests  [guestsMax]guest
	leaders [2]leader
}

// run runs the cluster of a seed, and returns the rule that was broken, or "".
func (r *runner) run(seed uint64, m mistake, logf func(string, ...any)) (broken failure) {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), mistake: m.complete(), count: &r.count, logf: logf, hosts: r.hosts[:0], guests: r.guests[:0]}
	for i := range r.leaders {
		l := &r.leaders[i]
		clear(l.has[:])
		w.leaders = append(w.leaders, l)
	}
	defer func() {
		switch f := recover().(type) {
		case nil:
		case failure:
			if broken = f; logf != nil {
				logf("%d: in the end\n%v", w.now, w)
			}
		default:
			broken = "it has crashed: " + failure(debug.Stack())
		}
	}()
	w.run()
	return ""
}

func TestRandomClusters(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // little lives, and much is thrown away
	var logf func(string, ...any)
	if *clusters == 1 {
		logf = t.Logf
	}
	r, failures := &runner{}, 0
	for seed := *from; seed < *from+*clusters && failures < 10; seed++ {
		if broken := r.run(seed, mistake{}, logf); broken != "" {
			failures++
			t.Errorf("seed %d: %s", seed, broken)
		}
	}
	c := r.count
	t.Logf("%d clusters, %d events: %d new copies, %d moves, %d of them called off, %d switchovers, %d steps that a host refused, %d times no capacity for a guest; "+
		"%d forecasts came true, %d of them of too little capacity; %d purchases were enough", *clusters, c.events, c.fills, c.moves, c.calledOff, c.switches, c.refused, c.bare, c.forecasts, c.short, c.purchases)
	if *clusters >= 1000 && min(c.fills, c.moves, c.switches, c.calledOff, c.refused, c.bare, c.short, c.forecasts-c.short, c.purchases) == 0 {
		t.Error("something was never met")
	}
}

// In these, a new guest goes down with its host before its disks were copied, and another one needs the space; or
// several hosts that misreport their free space fail one move.
func TestRareClusters(t *testing.T) {
	for _, seed := range []uint64{246207, 321829, 506499, 714572, 864112, 931270} {
		if broken := new(runner).run(seed, mistake{}, nil); broken != "" {
			t.Errorf("seed %d: %s", seed, broken)
		}
	}
}

// mistake is one that a placer might make: it overlooks something in the cluster view, or does something other than
// what was decided.
type mistake struct {
	view, forecast func(*placement.Pool)
	step           func(*world, *placement.Step)
	noTurns        bool
}

func (m mistake) complete() mistake {
	if m.view == nil {
		m.view = func(*placement.Pool) {}
	}
	if m.forecast == nil {
		m.forecast = func(*placement.Pool) {}
	}
	if m.step == nil {
		m.step = func(*world, *placement.Step) {}
	}
	return m
}

func hosts(change func(*placement.Host)) func(*placement.Pool) {
	return func(p *placement.Pool) {
		for h := range p.Hosts {
			change(&p.Hosts[h])
		}
	}
}

func guests(change func(*placement.Guest)) func(*placement.Pool) {
	return func(p *placement.Pool) {
		for i := range p.Guests {
			change(&p.Guests[i])
		}
	}
}

// The rules find each of these.
func TestDeliberateMistakes(t *testing.T) {
	for _, c := range []struct {
		name, rule string
		mistake
	}{
		{"ignores memory", withinCapacity, mistake{view: hosts(func(h *placement.Host) { h.Memory = 1 << 50 })}},
		{"ignores disks", withinCapacity, mistake{view: hosts(func(h *placement.Host) { h.Disk = 1 << 50 })}},
		{"too conservative about memory", homes, mistake{view: hosts(func(h *placement.Host) { h.Memory -= gib })}},
		{"does not wait for a host", patient, mistake{view: hosts(func(h *placement.Host) { h.Awaited = false })}},
		{"waits for a host forever", homes, mistake{view: hosts(func(h *placement.Host) { h.Awaited = !h.Responding })}},
		{"moves between hosts that are to be left", within, mistake{view: hosts(func(h *placement.Host) { h.ClosedReason = "" })}},
		{"replicas stay on a host in maintenance", kept, mistake{view: hosts(func(h *placement.Host) { h.Drain = false })}},
		{"ignores server rooms", kept, mistake{view: hosts(func(h *placement.Host) { h.Room = "" })}},
		{"a host that has refused is asked again", rest, mistake{view: guests(func(g *placement.Guest) {
			if g.State == placement.Solo {
				g.Ineligible = nil
			}
		})}},
		{"no limit of one move", oneAtOnce, mistake{view: guests(func(g *placement.Guest) {
			if g.MovingTo != none {
				g.State, g.Hosts, g.MovingTo = placement.Stopped, nil, none
			}
		})}},
		{"moves while a fixed guest lacks a copy", oneAtOnce, mistake{view: guests(func(g *placement.Guest) { g.Alone = true })}},
		{"fixed guests are placed", fixed, mistake{view: guests(func(g *placement.Guest) { g.Pooled = true })}},
		{"switchovers without gain", rest, mistake{view: guests(func(g *placement.Guest) { g.CPUs = -g.CPUs })}},
		{"a switchover in the place of a move", within, mistake{step: func(w *world, s *placement.Step) {
			if s.Do == placement.Move {
				s.Do, s.To = placement.Switch, s.From
			}
		}}},
		{"a member places that has not got the turn", oneAtOnce, mistake{noTurns: true}},
		{"the forecast ignores disks", foreseen, mistake{forecast: hosts(func(h *placement.Host) { h.Disk = 1 << 50 })}},
		{"the forecast ignores CPUs", foreseen, mistake{forecast: guests(func(g *placement.Guest) { g.Ineligible = nil })}},
	} {
		r, found := &runner{}, false
		for seed := uint64(1); seed <= 5000 && !found; seed++ {
			if found = strings.HasPrefix(string(r.run(seed, c.mistake, nil)), c.rule); found {
				t.Logf("%s: seed %d", c.name, seed)
			}
		}
		if !found {
			t.Errorf("%s: nothing has broken the rule %q", c.name, c.rule)
		}
	}
}
