package sim

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// Lockstep: both copies of a guest go on from one state. Mostly the one that is behind does what the other one has done there, and now and then chance has
// it do something else. From then on the two have histories of their own.

// differsIn is in how many events a copy leaves the other one's way once.
const differsIn = 12

// lockstep reports whether replicas run in this schedule.
func (w *World) lockstep() bool { return w.plan.Calm&calmLockstep == 0 }

// alike is what the other copy has done next in a state, if this one does the same; nil: it goes its own way.
func (w *World) alike(e *event) *event {
	if e == nil || e.next == nil || !w.lockstep() || w.one(differsIn) {
		return nil
	}
	return e.next
}

// Messages on a stream for lockstep. The request for a run is in sent.
type (
	runOutput struct {
		common raftstate.Epoch
		frame  *event
	}
	halted struct{}
)

// agreement models lockstep's, except that the mode is chosen at random. It leaves it to the core whose reported output
// counts.
type agreement struct {
	asked      bool // for a run from the newest epoch, and frames wait for it
	runOutputs []runOutput
	waits      int // numbers the timers: the last one counts
}

// wantsRun reports whether the replica is to run from an epoch that is being sealed.
func (e *engine) wantsRun(final bool) bool {
	e.agree.asked = e.w.lockstep() && !final && e.core.Assignment().FaultTolerant() && !e.w.one(8)
	return e.agree.asked
}

// compared has a held frame wait for the run for a while, if there is one.
func (e *engine) compared() bool {
	if !e.agree.asked {
		return false
	}
	e.agree.waits++
	of := e.agree.waits
	e.p.timer(e.w.pace, func() {
		if len(e.out.Unsealed()) > 0 && (of == e.agree.waits || e.w.one(2)) {
			e.differs()
		}
	})
	e.match()
	return true
}

// differs ends the comparison for the running epoch.
func (e *engine) differs() {
	if e.agree.asked = false; len(e.out.Unsealed()) > 0 && e.core.Gated() {
		e.beUrgent()
		e.kick()
	}
}

func (e *engine) receiveOutput(m runOutput) {
	e.agree.runOutputs = append(e.agree.runOutputs[max(0, len(e.agree.runOutputs)-16):], m)
	e.gap()
	e.match()
}

// match releases the held frames that the run has also sent.
func (e *engine) match() {
	for e.stream != nil && len(e.out.Unsealed()) > 0 {
		before := len(e.out.Unsealed())
		first := e.out.event(e.out.Unsealed()[0].Data)
		at := -1
		for i, m := range e.agree.runOutputs {
			if m.frame == first || e.w.mutant.credulous {
				at = i
			}
		}
		if at < 0 {
			return
		}
		common := e.agree.runOutputs[at].common
		e.agree.runOutputs = slices.Delete(e.agree.runOutputs, at, at+1)
		if e.step(primaryfsm.Agreed{Stream: e.stream.id, Common: common, Frames: 1}); len(e.out.Unsealed()) == before {
			return
		}
		e.w.Stats.Agreed++
	}
}

// run is a model of replica/shadow's.
type run struct {
	id       replicafsm.RunID
	common   raftstate.Epoch
	state    *event
	written  pageSet
	frames   []*event
	reported int // of them
	halted   bool
}

// runFrom has a run begin from the image, or with 0 none.
func (s *side) runFrom(id replicafsm.RunID) {
	if old := s.run; old != nil && id != 0 && s.w.mutant.runsOn {
		old.id, old.common = id, s.image.epoch
		return
	}
	if s.run = nil; id == 0 {
		return
	}
	r := &run{id: id, common: s.image.epoch, state: s.image.state}
	s.run = r
	s.p.after(s.w.small(), func() { s.live(r) })
}

// live is the run's next step. It is quicker than the guest, so that either may be ahead.
func (s *side) live(r *run) {
	if s.run != r || r.halted || s.closed {
		return
	}
	w := s.w
	if w.disturbed(calmBusy, 200) { // this host spoils it
		r.halted, r.state = true, &event{}
		s.step(replicafsm.RunFailed{Run: r.id})
		for _, x := range s.sessionsInOrder() {
			x.end.send(halted{})
		}
		return
	}
	next := w.alike(r.state)
	if next == nil && (r.state != nil && r.state.next != nil || w.one(4)) {
		next = w.then(r.state, w.one(3), w.rng.IntN(pages))
	}
	if next != nil {
		r.state, r.written = next, r.written|1<<next.page
	}
	if next != nil && next.output {
		r.frames = append(r.frames, next)
		s.p.after(w.small(), func() { // the machine does not wait for the stream
			if s.run == r && r.reported < len(r.frames) {
				s.step(replicafsm.RunOutput{Run: r.id})
			}
		})
	}
	s.p.after(min(w.guestPace()/4, 5*time.Millisecond), func() { s.live(r) })
}

func (s *side) sessionsInOrder() (all []*session) {
	for id := range s.conns {
		if x := s.sessions[id+1]; x != nil && x.accepted {
			all = append(all, x)
		}
	}
	return all
}

// reportOutput reports to the primary what the run has sent.
func (s *side) reportOutput(a replicafsm.ReportOutput) {
	r, x := s.run, s.sessions[a.Conn]
	for ; x != nil && r != nil && r.reported < len(r.frames); r.reported++ {
		s.p.host.g.checks.acknowledged(s.p, r.frames[r.reported])
		x.end.send(runOutput{r.common, r.frames[r.reported]})
	}
}

// takeRun makes the image what a run has made of it, and returns the frames of that.
func (s *side) takeRun(id replicafsm.RunID) []*event {
	r := s.run
	if s.run = nil; id == 0 {
		return nil
	}
	s.w.Stats.TakenFromRun++
	i := &s.image
	i.state = r.state
	for page := range pages {
		if r.written.has(page) && !i.memory.bad.has(page) && !(s.w.mutant.forgetsPage && page == 0) {
			i.memory.holds[page] = r.state.wrote(page)
		}
	}
	return r.frames
}

func lockstepMutants() []*Mutant {
	return []*Mutant{
		{Name: "lets a frame out for whatever the run has sent", credulous: true},
		{
			Name: "the agreement of a run from an older epoch counts",
			events: func(e *engine, ev primaryfsm.Event) primaryfsm.Event {
				if a, ok := ev.(primaryfsm.Agreed); ok {
					a.Common = e.core.Captured()
					return a
				}
				return ev
			},
		},
		{
			Name: "a run reports output after the replica has asked for the guest",
			decisions: func(s *side, ev replicafsm.Event, a []replicafsm.Action) []replicafsm.Action {
				a = slices.DeleteFunc(slices.Clone(a), func(a replicafsm.Action) bool { _, halt := a.(replicafsm.Halt); return halt })
				if spoke, ok := ev.(replicafsm.RunOutput); ok && s.core.State() == replicafsm.Promoting {
					return append(a, replicafsm.ReportOutput{Conn: s.conns, Run: spoke.Run})
				}
				return a
			},
		},
		{
			Name:      "takes over from the image although a run has reported output",
			decisions: activating(func(a *replicafsm.Activate) { a.Run = 0 }),
		},
		{Name: "a run goes on after a newer epoch was acknowledged", runsOn: true},
		{
			Name: "takes over from a run that has failed",
			replicaEvent: func(_ *side, ev replicafsm.Event) replicafsm.Event {
				if _, ok := ev.(replicafsm.RunFailed); ok {
					return replicafsm.TermReported{}
				}
				return ev
			},
		},
		{Name: "takes over without a page that the run has written", forgetsPage: true},
	}
}
