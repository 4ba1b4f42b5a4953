package sim

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const maxFaultKinds = 40

// Stats is what a schedule was like.
type Stats struct {
	Steps          int // things that happened: messages, timers, threads that came to something
	Events         int // of those, what the decisions were given: events of the cores, commands of the Raft state
	Troubled       int // of Events, those before all was well
	Time           time.Duration
	Faults         [maxFaultKinds]int // by kind
	Faulty         bool               // there was a fault among them, not only operations
	Starts         int                // a guest began to run
	Outputs        int                // that were seen outside
	Healed         int                // pages, with the replica's copy
	Agreed         int                // of Outputs, those that left because a run had sent them too
	TakenFromRun   int                // of Starts, those from a run
	Restarts       int                // of Starts, those on a mirror
	MirroredStarts int                // committed starts that name a mirror
	LoneStarts     int                // committed starts without the mirror
	Settled        time.Duration
	SettledSteps   int
	Applied        map[raftstate.Kind]int
	Reached        map[State]int
}

// State is a guest's state: its mode according to Raft, and the state of its processes on both hosts.
type State struct {
	Mode          raftstate.Mode
	First, Second string // the primary's host and the other one
}

func (s *Stats) applied(k raftstate.Kind) {
	if s.Applied == nil {
		s.Applied = make(map[raftstate.Kind]int, 16)
	}
	s.Applied[k]++
}

// reach notes in which states the guests are when something goes wrong.
func (s *Stats) reach(w *World) {
	if s.Reached == nil {
		s.Reached = make(map[State]int, 16)
	}
	for _, g := range w.guests {
		t := g.truth()
		x := State{Mode: t.Mode}
		first := g.hosts[0]
		if t.Primary.Host == g.hosts[1].name {
			first = g.hosts[1]
		}
		x.First, x.Second = first.doing(), first.other().doing()
		s.Reached[x]++
	}
}

// doing is what a host does about a guest.
func (h *host) doing() string {
	switch {
	case !h.on:
		return "off"
	case len(h.procs) == 0:
		return "nothing"
	}
	p := h.procs[0]
	if p.frozen() {
		return "frozen"
	}
	if e := p.engine; e != nil && !e.over {
		return e.core.Mode()
	}
	return string(p.side.core.State())
}
