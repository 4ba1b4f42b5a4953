package sim

import "github.com/pollux-ha/pollux/cluster/raftstate"

// event is something that a guest did. A guest's whole state, in memory and on disk alike, is the chain of
// all that it has done: its last event.
type event struct {
	parent *event
	next   *event // what a copy of the guest has done first in this state
	saves  *event // seen with it: that all up to there was flushed to the disk
	depth  int
	output bool  // seen outside, if it gets out
	reads  bool  // it has not written to the disk
	born   int   // the step of the schedule in which it happened first
	lived  bool  // by a primary, whose flushes are recorded in saves
	page   uint8 // of its memory, that it has written
}

// contains reports whether a guest in state e has done o. Every guest contains the empty state.
func (e *event) contains(o *event) bool {
	if o == nil {
		return true
	}
	for e != nil && e.depth > o.depth {
		e = e.parent
	}
	return e == o
}

func (e *event) number() int {
	if e == nil {
		return 0
	}
	return e.depth
}

// then is the guest's state after one more event.
func (w *World) then(e *event, output bool, page int) *event {
	if len(w.blank) == 0 {
		w.blank = make([]event, 64)
	}
	next := &w.blank[0]
	w.blank = w.blank[1:]
	*next = event{parent: e, depth: e.number() + 1, output: output, page: uint8(page), born: w.steps, reads: w.writesIn > 0 && !w.one(w.writesIn)}
	if e != nil && e.next == nil && w.lockstep() {
		e.next = next
	}
	return next
}

// common is the newest event that both have done.
func common(a, b *event) *event {
	for a != b && a != nil {
		if a.number() >= b.number() {
			a = a.parent
		} else {
			b = b.parent
		}
	}
	return a
}

// guest is a protected guest: its copies on the two hosts, what Raft has committed about it, and what was seen of it.
type guest struct {
	w       *World
	index   int
	name    string
	hosts   [2]*host
	history []raftstate.Assignment // all that was ever committed; the last is the truth
	checks  *checks
	// forced: the operator has forced a start from a disk that may be stale, and no host has run the guest since.
	forced  bool
	hostsOp hostsOperation
}

func (g *guest) truth() *raftstate.Assignment { return &g.history[len(g.history)-1] }

// newGuest makes a guest that is meant to run, on the first host rather than on the other one.
func newGuest(w *World, index int, name string, first int) *guest {
	g := &guest{w: w, index: index, name: name}
	g.checks = &checks{w: w, g: g, voice: map[raftstate.Term]raftstate.ProcessID{}, held: map[raftstate.ProcessID]*event{}}
	for i, n := range w.nodes {
		g.hosts[i] = newHost(g, n)
	}
	hostsOp := []string{w.nodes[first].name, w.nodes[1-first].name}
	w.guests = append(w.guests, g)
	spec := raftstate.Spec{Hosts: hostsOp, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}
	if w.mirrors() && w.one(2) {
		spec.Mode = raftstate.Mirror
	}
	if w.mirrors() && index > 0 {
		spec.StartAfter = []string{w.guests[0].name}
	}
	w.raft.commit(raftstate.Command{Kind: raftstate.Create, Guest: name, ID: "create-" + name, Spec: &spec, Desired: raftstate.DesiredRunning})
	return g
}
