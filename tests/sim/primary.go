package sim

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

const (
	inFlight       = 3
	demandInFlight = 1
)

// start is lockstep.Start.
type start struct {
	assignment raftstate.Assignment
	last       raftstate.Epoch
	sum        digest
	frames     []*event
	since      time.Duration
	cold       bool
}

// engine is a model of lockstep's: what it does with each action, and which events it makes.
type engine struct {
	suspends     bool
	suspendState *saved // of a guest that is suspended; nil: it may still run

	p      *process
	w      *World
	core   *primaryfsm.Core
	out    outlet
	agree  agreement
	mirror mirror

	begun, over, closed, done bool

	epochs     epochs.Policy
	outputWait int // how often output was delayed for a while

	inflight  []*epoch
	peer      ipc.Peer
	calling   bool // the connector is at work or waits to be again
	backoff   time.Duration
	barren    int
	stream    *stream
	moving    *stream // left for another link, and not lost yet
	image     held
	final     final
	mirroring bool
	logging   bool
	copies    [pages]*event // that the replica has sent
	healing   pageSet       // being repaired
	captured  *event        // the state that was captured last

	contact, lastPulse, lastAsked, switchedAt time.Duration

	rests time.Duration // until then a replica that was shed is left alone
}

// epoch is one that was captured.
type epoch struct {
	number         raftstate.Epoch
	term           raftstate.Term
	syncing, final bool
	whole, run     bool
	memory         memoryMode
	base, state    *event
	frames         []*event
	pages          pageSet
	holds          [pages]*event
	sum            digest // of what was sent last
	captured       time.Duration
}

// held is what a replica's process holds, as far as resuming goes.
type held struct {
	processID   raftstate.ProcessID
	whole, last raftstate.Epoch
	sum         digest
}

type final struct {
	epoch raftstate.Epoch
	sum   digest
	state *event
	acked bool
}

func newEngine(p *process) *engine {
	return &engine{p: p, w: p.w, out: newOutlet(), core: primaryfsm.New(primaryfsm.Config{Guest: p.host.g.name, Self: p.processID})}
}

func (e *engine) begin(s start) {
	now := e.p.now()
	e.begun, e.lastPulse, e.epochs = true, now, epochs.New(epochLimits, now)
	if s.since != 0 {
		e.lastPulse = s.since
	}
	if s.assignment.Mode == raftstate.Protected {
		e.contact = now
		e.logging, e.mirroring = true, true
		e.p.machine.dirty, e.p.machine.unwatched = 0, 0
		e.image = held{processID: s.assignment.Replica, whole: s.last, last: s.last, sum: s.sum}
	}
	if s.assignment.Mirrored {
		e.mirror.memory = disksOnly
	}
	e.captured = e.p.machine.state
	for _, f := range s.frames {
		e.out.put(f)
	}
	e.out.seal(s.last)
	e.step(primaryfsm.Begin{Assignment: s.assignment, Last: s.last})
	e.chooseMode()
	e.unlock()
	e.p.timer(heartbeat, e.pulse)
	e.connect()
}

// step feeds the core and performs its actions, except those that have to wait for unlock.
func (e *engine) step(ev primaryfsm.Event) {
	ev = e.w.mutant.toPrimary(e, ev)
	if ev == nil {
		return
	}
	e.w.Stats.Events++
	if e.w.tracing {
		switch ev.(type) {
		case primaryfsm.Acked, primaryfsm.Captured, primaryfsm.Retry:
		default:
			e.p.trace("primary < %T%+v", ev, ev)
		}
	}
	parting := e.core.PeerClosed()
	for _, a := range e.w.mutant.fromPrimary(e, ev, e.core.Step(ev)) {
		if _, hot := a.(primaryfsm.Release); !hot && e.w.tracing {
			e.p.trace("primary > %s", a)
		}
		switch a := a.(type) {
		case primaryfsm.Hold:
			e.out.Hold()
		case primaryfsm.Open:
			e.out.Open()
		case primaryfsm.Release:
			e.out.Release(a.UpTo)
		case primaryfsm.ReleaseAgreed:
			e.out.Agree(a.Frames)
		case primaryfsm.Drop:
			e.out.Drop()
		case primaryfsm.Pause:
			e.epochs.SetMode(epochs.Pause)
		case primaryfsm.Finish:
			e.epochs.SetMode(epochs.Finish)
			if a.Switchover {
				e.epochs.SetMode(epochs.HandOver)
			}
		case primaryfsm.Resume:
			e.epochs.SetMode(epochs.Run)
		case primaryfsm.EndEpoch:
			e.epochs.End()
		case primaryfsm.Propose:
			if a.Command.Suspend && e.suspendState == nil {
				break // it is asked again
			}
			e.lastAsked = e.p.now()
			e.p.propose(a.Command)
		case primaryfsm.Fetch:
			switch s := e.stream; {
			case s == nil || s.id != a.Stream:
			case a.Epoch <= e.core.Acked():
				s.end.overtake(pagesWanted{int(a.Page), a.Epoch})
			default:
				s.wants = append(s.wants, pagesWanted{int(a.Page), a.Epoch})
				s.poke()
			}
		case primaryfsm.Repair:
			e.repair(int(a.Page))
		case primaryfsm.WriteMarker:
			e.writeMarker(a.Term)
		case primaryfsm.CloseStream:
			if s := e.stream; s != nil && s.id == a.Stream {
				s.close()
			}
		case primaryfsm.End:
			e.over = true
			e.p.after(e.w.small(), func() { e.end(a) })
		}
	}
	e.followMode()
	if e.switchedAt == 0 && e.core.Switching() {
		e.switchedAt = e.p.now()
	}
	switch ev.(type) {
	case primaryfsm.Acked, primaryfsm.Agreed, primaryfsm.Captured, primaryfsm.Retry:
		if parting && !e.core.PeerClosed() {
			e.p.after(0, e.connect)
		}
	default:
		e.p.after(0, e.connect)
	}
	e.kick()
}

func (e *engine) writeMarker(t raftstate.Term) {
	p := e.p
	p.after(e.w.diskDelay(), func() {
		d := &p.host.disk
		switch {
		case d.owner != p:
		case d.broken:
			p.diskFailed()
			return
		case d.state != "current" || d.term < t:
			d.state, d.term = "current", t
		}
		p.after(e.w.small(), func() { e.feed(primaryfsm.MarkerDurable{Term: t}) })
	})
}

// unlock is where output leaves.
func (e *engine) unlock() {
	for {
		e.gap()
		if e.core.Blocked() && !e.w.mutant.ungated || !e.out.Emitting() {
			return
		}
		e.p.host.g.checks.emitted(e.p, e.core.Assignment(), e.out.next())
	}
}

func (e *engine) feed(ev primaryfsm.Event) {
	if e.closed {
		return
	}
	e.step(ev)
	e.unlock()
}

func (e *engine) gap() {
	now := e.p.now()
	if !e.begun || e.over || now-e.lastPulse <= silence {
		return
	}
	e.lastPulse = now
	if e.stream != nil {
		e.stream.lastReceived, e.stream.lastAck = now, now
	}
	e.step(primaryfsm.Stalled{})
}

func (e *engine) output(f *event) {
	e.gap()
	if e.w.mutant.freeReads && e.mirrorHasWritesOf(f) || e.out.put(f) {
		e.p.host.g.checks.emitted(e.p, e.core.Assignment(), f)
	} else if e.core.Gated() && e.compared() {
		e.unlock()
	} else if e.core.Gated() {
		e.beUrgent()
	}
	e.kick()
}

// beUrgent has held output end its epoch, at once or after a while.
func (e *engine) beUrgent() {
	outputWait := e.epochs.Emitted(epochs.AtOnce, e.p.now())
	if outputWait == 0 {
		return
	}
	e.outputWait++ // there is one timer, for the latest delay
	of := e.outputWait
	e.p.timer(outputWait, func() {
		if of == e.outputWait {
			e.epochs.HoldExpired()
			e.kick()
		}
	})
}

func (e *engine) assigned(a *raftstate.Assignment) {
	e.feed(primaryfsm.Assigned{Assignment: *a})
	e.chooseMode()
}

func (e *engine) answered(id string, v *raftstate.Verdict) {
	e.feed(primaryfsm.Answered{ID: id, Verdict: v})
}
func (e *engine) retry()                { e.feed(primaryfsm.Retry{}) }
func (e *engine) word(t raftstate.Term) { e.feed(primaryfsm.TermReported{Term: t}) }
func (e *engine) powerOff()             { e.feed(primaryfsm.PoweredOff{Why: "the guest"}) }
func (e *engine) fault(why string)      { e.feed(primaryfsm.Faulty{Why: why}) }
func (e *engine) kill()                 { e.feed(primaryfsm.Killed{Why: "on request"}) }

// restMost is how long a replica that was shed is left alone at most. The product does that for much longer: nothing happens meanwhile that
// would not happen in a second.
const restMost = time.Second

// shed has the guest go on without its replica.
func (e *engine) shed(why string) {
	if !e.core.Steady() {
		return
	}
	e.rests = e.p.now() + e.w.upTo(restMost)
	e.feed(primaryfsm.Shed{Why: why})
}

func (e *engine) requestSwitchover() {
	e.step(primaryfsm.SwitchoverRequested{})
	e.unlock()
}

// end is the last thing that an engine does.
func (e *engine) end(a primaryfsm.End) {
	if s := e.stream; s != nil {
		switch a.Outcome {
		case primaryfsm.Lost:
			s.end.send(higherTerm{a.Assignment.Term})
		case primaryfsm.Exchanged, primaryfsm.Stopped:
			s.end.send(goodbye{})
		}
		s.close()
	}
	e.p.machine.stopped = true
	e.p.after(e.w.small(), func() {
		e.done = true
		if a.Outcome == primaryfsm.Failed || a.Outcome == primaryfsm.Lost && a.Assignment.Primary == e.p.processID {
			e.p.side.step(replicafsm.Failed{Err: a.Why})
		}
	})
}

func (e *engine) close() {
	e.over, e.closed = true, true
	if e.stream != nil {
		e.stream.close()
	}
}

// pulse is the engine's clock.
func (e *engine) pulse() {
	if e.over {
		return
	}
	e.tick()
	e.chooseMode()
	e.unlock()
	e.epochs.Tick(e.epochFacts())
	e.kick()
	e.measure()
	e.p.timer(heartbeat, e.pulse)
}

func (e *engine) tick() {
	e.gap()
	now := e.p.now()
	e.lastPulse = now
	if e.core.HasPending() && now-e.lastAsked >= askAgain {
		e.lastAsked = now
		e.step(primaryfsm.Retry{})
	}
	if e.switchedAt != 0 {
		switch {
		case !e.core.Switching():
			e.switchedAt = 0
		case now-e.switchedAt > switchoverLimit:
			e.switchedAt = 0
			e.step(primaryfsm.SwitchoverExpired{})
		}
	}
	if e.rests != 0 && now >= e.rests {
		e.rests = 0
		e.p.after(0, e.connect)
	}
	if e.contact != 0 && now-e.contact > 3*silence {
		e.contact = 0
		e.step(primaryfsm.StreamDown{Why: "the peer could not be reached"})
	}
	s := e.stream
	limit := silence
	if s != nil && s.resync != nil {
		limit *= ipc.SyncSilenceFactor
	}
	switch {
	case s == nil || !s.up:
	case now-s.lastReceived > limit:
		s.why = "the replica has been silent"
		s.lose()
	case len(e.inflight) > 0 && now-max(e.inflight[0].captured, s.lastAck) > ackLimit:
		s.why = "the replica lives, but acknowledges nothing"
		s.lose()
	case now-s.lastSent >= heartbeat/2:
		s.lastSent = now
		s.end.send(beat{e.core.Term()})
	}
}

// measure reports to the epoch policy whether the guest has done anything.
func (e *engine) measure() {
	if !e.logging || e.epochs.StaysPaused() || e.over {
		return
	}
	dirty := 0
	if e.p.machine.state != e.captured {
		dirty = busyPages
	}
	e.epochs.Measured(e.epochFacts(), dirty, e.p.now())
	e.kick()
}
