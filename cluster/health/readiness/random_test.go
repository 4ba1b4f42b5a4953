package readiness

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// world is the actual state of a cluster, from which its reports are derived.
type world struct {
	members []Member
	guests  []raftstate.Assignment
	lives   map[raftstate.ProcessID]bool // processes
	hinders map[string]bool              // hosts on which no guest could go on
}

// draw makes a cluster. Mostly all is well in it, else nothing would ever be green.
func draw(r *rand.Rand) world {
	rarely := func() bool { return r.IntN(12) == 0 }
	w := world{lives: map[raftstate.ProcessID]bool{}, hinders: map[string]bool{}}
	hosts := []string{"a", "b", "c", "d"}[:2+r.IntN(3)]
	for _, name := range hosts {
		w.members = append(w.members, Member{Name: name, Host: true, Voter: r.IntN(4) > 0, Responding: !rarely()})
		w.hinders[name] = rarely()
	}
	for _, name := range []string{"w", "x", "y"}[:r.IntN(4)] {
		w.members = append(w.members, Member{Name: name, Voter: !rarely(), Responding: !rarely()})
	}
	for i := range r.IntN(5) {
		a := raftstate.Assignment{Guest: fmt.Sprint("g", i), Term: 3, Desired: raftstate.DesiredRunning, Spec: raftstate.Spec{Hosts: slices.Clone(hosts)}}
		r.Shuffle(len(hosts), func(i, j int) { a.Spec.Hosts[i], a.Spec.Hosts[j] = a.Spec.Hosts[j], a.Spec.Hosts[i] })
		a.Primary = raftstate.ProcessID{Host: a.Spec.Hosts[0], Incarnation: raftstate.Incarnation(i + 1)}
		a.CurrentDisk.Host = a.Primary.Host
		other := raftstate.ProcessID{Host: a.Spec.Hosts[1], Incarnation: raftstate.Incarnation(i + 1)}
		switch r.IntN(24) {
		case 0:
			a.Mode, a.Spec.Hosts = raftstate.Solo, a.Spec.Hosts[:1]
		case 1:
			a.Mode = raftstate.Solo
		case 2: // it is to start
			a.Mode, a.Primary = raftstate.Stopped, raftstate.ProcessID{}
		case 3:
			a.Mode, a.Primary, a.Desired = raftstate.Stopped, raftstate.ProcessID{}, raftstate.DesiredStopped
		default:
			a.Mode, a.Replica = raftstate.Protected, other
		}
		if rarely() {
			a.Guest, a.Spec.Test, a.Spec.Kernel = fmt.Sprintf("qualify-%012x", i), true, raftstate.TrialKernel
		}
		for _, p := range a.ProcessIDs() {
			w.lives[p] = !p.IsZero() && r.IntN(30) > 0
		}
		w.guests = append(w.guests, a)
	}
	return w
}

func (w *world) answers(name string) bool {
	return slices.ContainsFunc(w.members, func(m Member) bool { return m.Name == name && m.Responding })
}

// facts are what a member knows of that world.
func (w *world) facts() Facts {
	f := Facts{Members: w.members}
	for _, a := range w.guests {
		h := health.Facts{Guest: a, Hosts: map[string]health.Host{}}
		for _, m := range w.members {
			if m.Voter {
				h.Voters = append(h.Voters, m.Name)
			}
			if !m.Responding {
				continue
			}
			o := health.Host{}
			if w.hinders[m.Name] {
				o.Obstacles = []health.Reason{{Code: health.HostShuttingDown, Host: m.Name, Text: m.Name + " shuts down"}}
			}
			for _, p := range a.ProcessIDs() {
				if p.Host == m.Name && w.lives[p] {
					o.Processes = append(o.Processes, health.Process{ProcessID: p, Status: &ipc.Status{Guest: a.Guest, ProcessID: p, Term: a.Term, Mode: string(a.Mode)}})
				}
			}
			h.Hosts[m.Name] = o
		}
		f.Guests = append(f.Guests, GuestFacts{Guest: a, Health: health.Evaluate(h)})
	}
	return f
}

// goesOn reports whether a guest runs after a host is lost ("" for none). It implements the cluster's rules
// independently of the code under test.
func (w *world) goesOn(a raftstate.Assignment, lost string) bool {
	there, voters := 0, 0
	for _, m := range w.members {
		if m.Voter {
			voters++
			if m.Responding && m.Name != lost {
				there++
			}
		}
	}
	runs := func(p raftstate.ProcessID) bool { return w.lives[p] && w.answers(p.Host) && p.Host != lost }
	decides := 2*there > voters
	switch {
	case a.Mode == raftstate.Stopped:
		return false
	case runs(a.Primary) && (a.Mode != raftstate.Protected || runs(a.Replica)):
		return true
	case runs(a.Primary): // alone, if the cluster lets it
		return decides
	}
	return a.Mode == raftstate.Protected && runs(a.Replica) && decides && !w.hinders[a.Replica.Host]
}

// What is promised holds in every cluster: if the headline is green, no loss of one machine stops a guest that should run. If a host may be switched
// off, each guest that runs there has a place to go.
func TestPromisesHold(t *testing.T) {
	green, mayEnd, calm, trials := 0, 0, 0, 0
	for seed := range uint64(5000) {
		w := draw(rand.New(rand.NewPCG(seed, 25)))
		f := w.facts()
		c := Evaluate(f)
		wrong := func(format string, args ...any) {
			t.Fatalf("seed %d: %q, and %s\n%+v\n%+v", seed, c.Sentence, fmt.Sprintf(format, args...), w, c)
		}
		all := true
		for _, a := range w.guests {
			if a.IsTrial() {
				trials++
			}
			if !ShouldSurvive(&a) {
				continue
			}
			for _, m := range append([]Member{{}}, w.members...) {
				if w.goesOn(a, m.Name) {
					continue
				}
				all = false
				if c.Safe || !slices.Contains(c.AtRisk, a.Guest) {
					wrong("%s does not survive the loss of %q", a.Guest, m.Name)
				}
			}
		}
		if c.Safe {
			green++
		}
		if len(w.guests) > 0 && all {
			calm++
			if silent := slices.ContainsFunc(w.members, func(m Member) bool { return !m.Responding }); !silent && len(c.AtRisk) > 0 && !w.hindered() {
				wrong("every guest survives every loss")
			}
		}
		for _, h := range c.Hosts {
			if !h.MayEnd {
				continue
			}
			mayEnd++
			for _, a := range w.guests {
				if a.Primary.Host == h.Name && w.lives[a.Primary] && !w.goesOn(a, h.Name) {
					wrong("%s has no place to go when %s is switched off", a.Guest, h.Name)
				}
			}
		}
	}
	if green < 500 || mayEnd < 500 || calm < 500 || trials < 500 {
		t.Errorf("hardly anything was tested: %d times green, %d hosts that may end, %d clusters in which nothing is at risk, %d trials", green, mayEnd, calm, trials)
	}
}

func (w *world) hindered() bool {
	for _, is := range w.hinders {
		if is {
			return true
		}
	}
	return false
}
