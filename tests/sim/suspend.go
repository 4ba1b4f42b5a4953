package sim

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// imageTime is how long it takes at most to write or to read an image.
const imageTime = 300 * time.Millisecond

// saved is a suspended guest's memory: in a host's file, or as a primary has stood still with it. Unlike a daemon's, a host's file is never removed, so
// that only the Raft state keeps it from running twice.
type saved struct {
	term    raftstate.Term
	machine machine
	damaged bool
}

func (t *activeFault) suspend() bool {
	p := t.primary()
	if p == nil || !p.machine.running {
		return false
	}
	p.trace("the operator suspends the guest")
	e := p.engine
	e.suspends = true
	if t.w.mutant.earlyImage {
		e.suspendState = &saved{machine: machine{state: e.captured, memory: loaded(e.captured)}}
	}
	e.feed(primaryfsm.PoweredOff{Why: "the operator", Suspend: true})
	p.after(t.w.small(), func() {
		if !p.machine.stopped {
			e.pause()
		}
	})
	t.w.after(t.upTo(4*imageTime), t.w.startStopped) // while the faults go on
	return true
}

// saveSuspendedState is the end of a pause.
func (e *engine) saveSuspendedState() {
	if !e.suspends || e.w.mutant.earlyImage {
		return
	}
	e.suspendState = nil
	if e.epochs.Mode() == epochs.Pause {
		e.suspendState = &saved{machine: e.p.machine}
	}
}

// save writes the image of a process that is about to end.
func (s *side) save(term raftstate.Term, then func()) {
	p := s.p
	if e := p.engine; e != nil && !e.done {
		p.after(time.Millisecond, func() { s.save(term, then) })
		return
	}
	p.after(s.w.upTo(imageTime), func() {
		defer then()
		m := machine{state: s.image.state, memory: s.image.memory}
		if e := p.engine; e != nil {
			m = machine{state: e.suspendState.machine.state, memory: p.machine.memory}
			if s.w.mutant.earlyImage {
				m = e.suspendState.machine
			}
		}
		d := &p.host.disk
		if d.broken || m.memory.bad != 0 || !p.newest.Suspended.Writes(p.processID) {
			return
		}
		p.trace("has saved the guest as of event %d", m.state.number())
		d.holds, d.torn = m.state, false
		d.flush(d.holds)
		p.host.saved = saved{term: term, machine: m, damaged: s.w.hostile && s.w.one(6)}
	})
}

// load reads the host's image into a new process.
func (p *process) load(term raftstate.Term) {
	p.resumes = term
	p.after(p.w.upTo(imageTime), func() {
		switch h := p.host; {
		case p.ending:
		case h.saved.term != term || h.saved.damaged || h.disk.holds != h.saved.machine.state:
			h.unusable = term
			p.side.step(replicafsm.Failed{Err: "the saved memory can't be used"})
		default:
			p.machine, p.loaded = h.saved.machine, true
			h.supervise()
		}
	})
}

// outlived is that of dataplane/roles.
func (p *process) outlived(a *raftstate.Assignment) bool {
	if p.resumes == 0 || p.resumed {
		return false
	}
	p.resumed = a.Runs() && a.Primary == p.processID
	return !p.resumed && (a.Suspended.Term != p.resumes || !a.Suspended.Has(p.host.name))
}

// resume lets the guest go on from what was loaded.
func (s *side) resume(a raftstate.Assignment, decided time.Duration, done func()) {
	p := s.p
	if !p.loaded || a.BaseTerm != p.resumes {
		s.w.fail(checkEntitled, "%s is to go on from the memory of term %d, and has read that of term %d: %t", short(p.processID), a.BaseTerm, p.resumes, p.loaded)
		return
	}
	p.host.events.note(s.w, p, line{kind: lineFailover, guest: p.host.g, processID: p.processID, term: a.Term})
	p.begin(start{assignment: a, since: decided})
	s.handOver(done)
}

// seeImage gives the planner what this host knows of a suspended guest. Hosts that can't reach each other both try to
// resume it.
func (h *host) seeImage(v *reconcile.View) {
	s, o := v.Guest.Suspended, h.other()
	if !s.Active() {
		return
	}
	v.Resumes = h.name == v.Guest.ResumeHost(func(name string) bool { return name == h.name || o.works() && h.w.linkUp(h.node, o.node) })
	v.Image.Complete = h.saved.term == s.Term
	if h.unusable == s.Term {
		v.Image.Unusable = "it is damaged"
	}
}
