package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// side is a model of replica.Side with its handler in dataplane.
type side struct {
	p         *process
	w         *World
	core      *replicafsm.Core
	silence   *fencing.Silence
	armed     time.Duration // its limit; 0: it is not
	watching  bool
	sessions  map[replicafsm.Conn]*session
	conns     replicafsm.Conn
	image     image
	run       *run    // from the image; nil: none
	losing    pageSet // pages of the image that were found damaged, and not yet reported to a session
	work      []func(done func())
	again     int               // numbers the timers: the last one counts
	preparing []replicafsm.Conn // streams for which the disks are being made ready
	half      bool              // the last stream ended in the middle of an epoch
	closed    bool
	acked     time.Duration // when it last acknowledged an epoch, in true time

	impairedUntil time.Duration
}

// image is what this process holds of a guest that does not run in it.
type image struct {
	epoch  raftstate.Epoch
	sum    digest
	state  *event
	memory memory
	older  [pages]*event // what they held before the newest epoch
	lost   pageSet       // of no use: the primary is to send them again
	resend []*sent       // of the last epochs
}

const resendEpochs = 8

func newSide(p *process) *side {
	return &side{
		p: p, w: p.w, core: replicafsm.New(p.host.g.name, p.processID),
		silence: fencing.NewSilence(), sessions: map[replicafsm.Conn]*session{},
	}
}

// watch polls the silence detector while it is armed, often enough to notice in time.
func (s *side) watch() {
	s.watching = false
	s.poll()
	if s.armed != 0 && !s.watching {
		s.watching = true
		left := s.armed - s.silence.Since(s.p.now())
		s.p.timer(min(max(left, silence/10), s.armed*9/10), s.watch)
	}
}

func (s *side) poll() {
	if s.silence.Check(s.p.now()) {
		s.armed = 0
		s.step(replicafsm.Silent{})
	}
}

func (s *side) step(ev replicafsm.Event) {
	if s.closed {
		return
	}
	before := s.core.State()
	ev = s.w.mutant.toReplica(s, ev)
	impaired := s.followHealth(ev)
	s.w.Stats.Events++
	if s.w.tracing {
		switch ev.(type) {
		case replicafsm.Staged, replicafsm.Retry:
		default:
			s.p.trace("replica < %T%s", ev, brief(ev))
		}
	}
	for _, a := range s.w.mutant.fromReplica(s, ev, s.core.Step(ev)) {
		if _, hot := a.(replicafsm.Ack); !hot && s.w.tracing {
			s.p.trace("replica > %T%s", a, brief(a))
		}
		if impaired {
			s.checkYields(ev, a)
		}
		s.do(a)
	}
	if before != replicafsm.Activating && s.core.AwaitsBoot() {
		s.awaitBoot()
	}
	if after := s.core.State(); after != before && s.w.tracing {
		s.p.trace("is %s now", after)
	}
}

// brief shows an event or action without the whole assignment.
func brief(x any) string {
	switch x := x.(type) {
	case replicafsm.Applied:
		return fmt.Sprintf("{term %d %s}", x.Assignment.Term, x.Assignment.Mode)
	case replicafsm.Activate:
		return fmt.Sprintf("{term %d from %d}", x.Assignment.Term, x.From)
	case replicafsm.ColdStart:
		return fmt.Sprintf("{term %d}", x.Assignment.Term)
	case replicafsm.BecomeReplica:
		return fmt.Sprintf("{term %d base %d}", x.Assignment.Term, x.Base)
	case replicafsm.Answered:
		return fmt.Sprintf("{%s unknown %t applied %t term %d}", x.ID, x.Unknown, x.Verdict.Applied, x.Verdict.Assignment.Term)
	case replicafsm.Propose:
		return fmt.Sprintf("{%s term %d epoch %d}", x.Command.Kind, x.Command.Term, x.Command.Epoch)
	}
	return fmt.Sprintf("%+v", x)
}

func (s *side) do(a replicafsm.Action) {
	switch a := a.(type) {
	case replicafsm.Prepare:
		s.notify(a.Conn, a)
	case replicafsm.Welcome:
		s.notify(a.Conn, a)
	case replicafsm.Refuse:
		s.notify(a.Conn, a)
	case replicafsm.Ack:
		s.acked = s.w.now
		s.notify(a.Conn, a)
	case replicafsm.CommitUnacked:
		s.notify(a.Conn, a)
	case replicafsm.Drop:
		s.notify(a.Conn, a)
	case replicafsm.ReportOutput:
		s.reportOutput(a)
	case replicafsm.Halt:
		if s.run != nil && s.run.id == a.Run {
			s.run.halted = true
		}
	case replicafsm.Close:
		if x := s.sessions[a.Conn]; x != nil {
			x.abort()
		}
	case replicafsm.Propose:
		s.checkTimeout(a.Command)
		s.p.propose(a.Command)
	case replicafsm.RetryLater:
		s.again++
		n := s.again
		s.p.timer(askAgain, func() {
			if s.again == n {
				s.step(replicafsm.Retry{})
			}
		})
	case replicafsm.Arm:
		limit, grace := silence, time.Duration(0)
		if a.FirstContact {
			grace = contact
		}
		if s.core.State() == replicafsm.Syncing {
			limit *= ipc.SyncSilenceFactor
		}
		s.silence.Arm(s.p.now(), limit, grace)
		s.armed = limit
		if !s.watching {
			s.watching = true
			s.p.timer(silence/10, s.watch)
		}
	case replicafsm.Delay:
		s.p.timer(cmp.Or(a.AtLeast/delayScale, 3*silence), func() { s.step(replicafsm.DelayOver{ID: a.ID}) })
	case replicafsm.Disarm:
		s.silence.Disarm()
		s.armed = 0
	case replicafsm.HigherTerm:
		if e := s.p.engine; e != nil {
			s.p.after(s.w.small(), func() { e.word(a.Term) })
		}
	case replicafsm.Outdated:
		s.later(func(done func()) {
			s.p.after(s.w.diskDelay(), func() {
				if d := &s.p.host.disk; !d.broken && (d.state == "" || d.state == "current" && d.term < a.Term) {
					d.state = "outdated"
				}
				done()
			})
		})
	case replicafsm.ColdStart:
		decided := s.p.now()
		s.later(func(done func()) {
			if s.core.State() != replicafsm.Activating {
				done()
				return
			}
			s.coldStart(a, decided, done)
		})
	case replicafsm.Activate:
		decided := s.p.now()
		s.later(func(done func()) {
			if s.core.State() != replicafsm.Activating {
				done()
				return
			}
			s.activate(a, decided, done)
		})
	case replicafsm.BecomeReplica:
		if a.Assignment.StartsMirrored() {
			s.later(func(done func()) { s.becomeMirror(a.Assignment, done) })
		} else {
			s.later(s.takeReplica)
		}
	case replicafsm.Save:
		s.later(func(done func()) { s.save(a.Term, done) })
	case replicafsm.End:
		s.later(func(done func()) { s.end(a, done) })
	}
}

// later runs what takes its time, one thing after the other.
func (s *side) later(fn func(done func())) {
	s.work = append(s.work, fn)
	if len(s.work) == 1 {
		s.p.after(0, s.next)
	}
}

func (s *side) next() {
	s.work[0](func() {
		s.work = s.work[1:]
		if len(s.work) > 0 {
			s.p.after(0, s.next)
		}
	})
}

// whenIdle runs fn once nothing is under way that may use the image: no work, and no stream before this one that is
// still being made ready, wanted or not.
func (s *side) whenIdle(id replicafsm.Conn, fn func()) {
	if len(s.work) == 0 && !slices.ContainsFunc(s.preparing, func(o replicafsm.Conn) bool { return o < id }) {
		fn()
		return
	}
	s.p.after(1e6, func() { s.whenIdle(id, fn) })
}

func (s *side) coldStart(a replicafsm.ColdStart, decided time.Duration, done func()) {
	if s.p.resumes != 0 || !a.Assignment.Boots() {
		s.resume(a.Assignment, decided, done)
		return
	}
	d := &s.p.host.disk
	accepted := diskstate.None
	if cur := a.Assignment.CurrentDisk; s.p.accepts {
		accepted = diskstate.Inconsistent
	} else if cur.Host != s.p.host.name || cur.Term == d.term {
		accepted = diskstate.Outdated
	}
	x := line{kind: lineStart, guest: s.p.host.g, processID: s.p.processID, term: a.Assignment.Term}
	var no string
	switch {
	case !s.w.mutant.staleDisk && diskstate.Marker{State: diskstate.State(d.state)}.MayStart(accepted) != nil:
		no = "the disk is " + d.state
	case !s.w.mutant.silentStart && !s.p.host.events.log(x):
		no = "the event log can't be written"
	}
	if no != "" {
		s.step(replicafsm.Failed{Err: "cold start refused: " + no})
		done()
		return
	}
	s.p.after(s.w.diskDelay(), func() {
		if d.broken {
			s.step(replicafsm.Failed{Err: "the disk can't be written"})
			done()
			return
		}
		s.p.machine.state, s.p.machine.memory = d.holds, loaded(d.holds)
		d.flush(d.holds)
		s.p.begin(start{assignment: a.Assignment, since: decided, cold: true})
		d.torn = false
		s.handOver(done)
	})
}

func (s *side) activate(a replicafsm.Activate, decided time.Duration, done func()) {
	s.p.after(s.w.diskDelay(), func() {
		if s.image.epoch != a.From {
			s.step(replicafsm.Failed{Err: "the image is not at the epoch that was acknowledged"})
			done()
			return
		}
		d := &s.p.host.disk
		if d.broken {
			s.step(replicafsm.Failed{Err: "the disk can't be written"})
			done()
			return
		}
		if s.w.mutant.tears {
			s.tear()
		}
		ran := s.takeRun(a.Run)
		s.p.machine = machine{state: s.image.state, memory: s.image.memory}
		d.holds, d.torn = s.image.state, false
		if !s.w.mutant.unflushed {
			d.flush(d.holds)
		}
		s.p.saved = nil
		var frames []*event
		for _, e := range s.image.resend {
			frames = append(frames, e.frames...)
		}
		if !s.w.mutant.silentFailover {
			s.p.host.events.note(s.w, s.p, line{kind: lineFailover, guest: s.p.host.g, processID: s.p.processID, term: a.Assignment.Term})
		}
		if s.p.restarted = a.Restart; a.Restart {
			s.p.machine.memory, frames, ran = loaded(d.holds), nil, nil
		}
		s.p.begin(start{assignment: a.Assignment, last: s.image.epoch, sum: s.image.sum, frames: append(frames, ran...), since: decided})
		s.handOver(done)
	})
}

// handOver reports that the guest runs, shortly after it has begun to.
func (s *side) handOver(done func()) {
	s.p.after(s.w.small(), func() {
		s.step(replicafsm.Activated{})
		done()
	})
}

func (s *side) takeReplica(done func()) {
	e := s.p.engine
	if e == nil || e.over && e.done && !e.final.acked || !e.over {
		s.step(replicafsm.Failed{Err: "no final epoch was kept"})
		done()
		return
	}
	if !e.done {
		s.p.after(1e6, func() { s.takeReplica(done) })
		return
	}
	s.image = image{epoch: e.final.epoch, sum: e.final.sum, state: e.final.state, memory: s.p.machine.memory}
	s.p.engine = nil
	e.close()
	s.p.after(s.w.diskDelay(), func() {
		if a, _ := s.core.Assignment(); s.image.epoch != a.Base && a.Mode == raftstate.Protected && a.Replica == s.p.processID {
			s.step(replicafsm.Failed{Err: "another final epoch"})
		}
		done()
	})
}

func (s *side) end(a replicafsm.End, done func()) {
	if e := s.p.engine; e != nil && a.How != replicafsm.EndFailed && !e.done && !s.p.ending {
		s.p.after(1e6, func() { s.end(a, done) })
		return
	}
	if a.How != replicafsm.EndFailed {
		s.markCleanStop()
	}
	s.closed = true
	s.p.end(a.How, a.Why)
	done()
}

// markCleanStop models the function of that name in dataplane/roles.
func (s *side) markCleanStop() {
	a, _ := s.core.Assignment()
	acked, complete := s.core.Acked()
	c, d := a.CleanStop, &s.p.host.disk
	switch {
	case c.Term == 0 || d.broken || d.state == "inconsistent":
		return
	case c.Replica == s.p.processID && complete && acked == c.Epoch && s.image.epoch == c.Epoch:
		d.holds, d.torn = s.image.state, false
	case s.p.engine == nil || a.Primary != s.p.processID:
		return
	}
	d.flush(d.holds)
	d.state, d.term = "current", c.Term
}

// notify passes a decision to the session that waits for it.
func (s *side) notify(c replicafsm.Conn, a replicafsm.Action) {
	if x := s.sessions[c]; x != nil {
		x.decided(a)
	}
}

// accept takes a connection from a primary.
func (s *side) accept(e *end) {
	s.conns++
	x := &session{s: s, id: s.conns, end: e}
	s.sessions[x.id] = x
	e.take, e.gone = x.take, x.gone
}

// advance applies an epoch to the image.
func (i *image) advance(m *sent) {
	if m.syncing || !m.whole && i.state != m.base {
		i.state = &event{} // torn: part of no history
	} else {
		i.state = m.state
	}
	i.store(m)
	i.epoch, i.sum = m.number, m.sum
	if len(m.frames) > 0 {
		i.resend = append(i.resend, m)
	}
	i.resend = slices.DeleteFunc(i.resend, func(o *sent) bool { return o.number+resendEpochs <= i.epoch })
}

// tear makes the image what it is with part of an epoch that had not come whole: part of no history.
func (s *side) tear() {
	if s.half {
		s.image.state = &event{}
	}
}
