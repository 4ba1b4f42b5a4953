package sim

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// stream is the primary's end of a connection to a replica: lockstep's stream.go.
type stream struct {
	e         *engine
	id        uint64
	processID raftstate.ProcessID
	end       *end
	resume    bool
	up        bool
	welcomed  bool
	over      bool
	acked     bool
	resync    *resync
	sentUpTo  raftstate.Epoch
	chain     digest
	poking    bool
	wants     []pagesWanted
	cached    pageSet // were sent on this stream: a difference to that may do
	why       string

	lastReceived, lastSent, lastAck time.Duration
}

// resync is a synchronization of the replica.
type resync struct {
	left int // epochs that it still takes
}

const (
	backoffMin = 2 * time.Millisecond
	backoffMax = 250 * time.Millisecond
	barrenMax  = 3
)

// connect keeps a stream to the peer for as long as one is wanted.
func (e *engine) connect() {
	if e.over || e.calling {
		return
	}
	if e.logging && e.stream == nil && e.image.processID.IsZero() {
		e.logging = false
	}
	p := e.peer
	if p.ProcessID.IsZero() || e.stream != nil || e.core.PeerClosed() {
		e.backoff = backoffMin
		return
	}
	entitled := e.core.Entitled()
	switch {
	case entitled.IsZero() && e.p.now() < e.rests:
	case e.image.processID == p.ProcessID && (entitled.IsZero() || entitled == p.ProcessID):
		e.call(p.ProcessID, true)
	case e.core.MaySync():
		e.call(p.ProcessID, false)
	default:
		e.backoff = backoffMin
	}
}

func (e *engine) call(processID raftstate.ProcessID, resume bool) {
	e.calling = true
	to := e.w.processes[processID]
	e.w.streams++
	s := &stream{e: e, id: e.w.streams, processID: processID, resume: resume}
	c := e.w.dial(e.p, to)
	s.end = c.ends[0]
	to.side.accept(c.ends[1])
	e.stream = s
	s.end.take, s.end.gone = s.take, func(err error) { s.finish(err.Error()) }
	s.end.send(hello{term: e.core.Term(), primary: e.p.processID, replica: processID, resume: resume})
	e.p.timer(handshakeLimit, func() {
		if !s.welcomed {
			s.finish("no welcome in time")
		}
	})
}

// move replaces a stream with one over another link. The core is not notified, unless the new one fails or is late.
func (s *stream) move() {
	e := s.e
	s.over, s.up, e.moving = true, false, s
	e.p.timer(silence, func() { s.moveFailed("no other link works in time") })
	e.p.after(e.w.small(), func() {
		e.stream, e.calling = nil, false
		e.epochs.StreamGone()
		e.kick()
		e.connect()
	})
}

func (s *stream) moveFailed(why string) {
	if e := s.e; e.moving == s {
		e.moving = nil
		s.end.close()
		e.feed(primaryfsm.StreamDown{Stream: s.id, Why: why})
	}
}

// finish is the end of a stream as its reader sees it.
func (s *stream) finish(why string) {
	if s.over {
		return
	}
	s.over = true
	s.end.close()
	e := s.e
	if s.why == "" {
		s.why = why
	}
	if s.up {
		s.up = false
		e.step(primaryfsm.StreamDown{Stream: s.id, Why: s.why})
	}
	if m := e.moving; m != nil {
		m.moveFailed(s.why)
	}
	e.unlock()
	e.p.after(e.w.small(), func() { // the sender has to come back first
		e.stream = nil
		e.epochs.StreamGone()
		if s.resync != nil || e.image.processID != s.processID {
			e.forgetImage()
		}
		e.kick()
		switch {
		case s.acked:
			e.backoff, e.barren = backoffMin, 0
		case s.welcomed:
			e.barren++
		}
		if s.resume && e.barren >= barrenMax && e.core.Entitled().IsZero() {
			e.forgetImage()
			e.barren = 0
		}
		e.p.timer(e.backoff, func() { e.calling = false; e.connect() })
		e.backoff = min(max(2*e.backoff, backoffMin), backoffMax)
	})
}

// close ends it from this side; the reader notices a little later.
func (s *stream) close() {
	s.end.close()
	s.e.p.after(s.e.w.small(), func() { s.finish("closed here") })
}

// lose notifies the core at once of a stream that has failed.
func (s *stream) lose() {
	s.up = false
	s.e.step(primaryfsm.StreamDown{Stream: s.id, Why: s.why})
	s.close()
}

func (e *engine) forgetImage() {
	if e.image = (held{}); e.mirror.memory == memoryCopy {
		e.mirror.memory = disksOnly
	}
	e.inflight = nil
	e.mirroring = false
}

// outgrown is how many events a guest may live through without a stream, for one to go on from what the replica holds.
const outgrown = 200

// wrote is called when the guest has written something. If the replica is gone and too much has been written since the
// last capture, its image is forgotten.
func (e *engine) wrote() {
	gone := e.stream == nil || !e.stream.up && e.core.Entitled().IsZero()
	if gone && e.mirroring && e.p.machine.state.number()-e.captured.number() > outgrown {
		e.forgetImage()
	}
}

func (e *engine) setPeer(p ipc.Peer) {
	if e.peer.Same(p) {
		return
	}
	e.peer = p
	if e.stream == nil && e.image.processID != p.ProcessID && e.core.Entitled() != e.image.processID {
		e.forgetImage()
	}
	if s := e.stream; s != nil && s.processID != p.ProcessID && e.core.Entitled() != s.processID {
		s.close()
	}
	e.unlock()
	e.p.after(0, e.connect)
}

// take handles one message of the replica's.
func (s *stream) take(m any) {
	if s.over {
		return
	}
	e := s.e
	if w, ok := m.(welcome); ok && !s.welcomed {
		s.answered(w)
		return
	}
	s.lastReceived = e.p.now()
	switch m := m.(type) {
	case higherTerm:
		e.step(primaryfsm.TermReported{Term: m.term})
	case beat:
		if m.term > e.core.Term() {
			e.step(primaryfsm.TermReported{Term: m.term})
		}
	case ack:
		if why := s.ack(m); why != "" {
			s.finish(why)
			return
		}
	case runOutput:
		e.receiveOutput(m)
	case halted:
		e.differs()
		e.epochs.End()
		e.kick()
	case pageCopy:
		e.copied(s, m)
	case pagesLost:
		e.sendAgain(s, m.pages)
	case goodbye:
		s.finish("the replica says goodbye")
		return
	default:
		s.finish("a message where none may come")
		return
	}
	e.unlock()
}

func (s *stream) answered(w welcome) {
	e := s.e
	if e.over || w.refused != "" {
		s.finish("refused: " + w.refused)
		return
	}
	s.welcomed = true
	var why string
	if s.resume {
		why = s.goOn(w)
	} else {
		why = s.startResync()
	}
	if why == "" && !s.bringUp(w) {
		why = "this side does not want the stream"
	}
	if why != "" {
		s.welcomed = false // it was never up
		s.finish(why)
	}
}

// goOn resumes after the epoch that the replica holds.
func (s *stream) goOn(w welcome) string {
	e := s.e
	holds := false
	switch {
	case e.image.processID != s.processID || w.last < e.image.whole:
	case w.last == e.image.last:
		holds = w.sum == e.image.sum
	default:
		for _, ep := range e.inflight {
			if ep.number == w.last {
				holds = ep.sum == w.sum && ep.sum != 0
			}
		}
	}
	if !holds {
		if e.core.Entitled().IsZero() {
			e.forgetImage()
		}
		return "what it holds can't be gone on from"
	}
	e.dropHeld(w.last, w.sum, !w.lacking)
	s.sentUpTo, s.chain = w.last, w.sum
	return ""
}

func (s *stream) startResync() string {
	e := s.e
	e.logging = true
	if !e.core.MaySync() {
		return "the replica can't be synced before a decision has been made"
	}
	e.forgetImage()
	e.mirroring = true
	e.p.machine.dirty, e.p.machine.unwatched = 0, allPages
	if e.mirror.memory = disksOnly; e.core.NeedsMemory() && !e.w.staged() {
		e.mirror.memory = fullMemory
	}
	e.epochs.BeginSync()
	s.resync = &resync{left: 1 + e.w.rng.IntN(4)}
	s.sentUpTo = e.core.Captured()
	return ""
}

func (s *stream) bringUp(w welcome) bool {
	e := s.e
	now := e.p.now()
	s.lastReceived, s.lastSent, s.lastAck = now, now, now
	s.up, e.agree.runOutputs = true, nil
	if m := e.moving; m != nil {
		e.moving = nil
		m.end.close()
	}
	e.contact = 0
	up := primaryfsm.StreamUp{Stream: s.id, ProcessID: s.processID}
	if s.resume {
		up.Resumed, up.Last, up.Lacking = true, w.last, w.lacking
	}
	e.step(up)
	e.unlock()
	if s.end.closed {
		s.up = false
		return false
	}
	s.poke()
	return true
}

// ack takes an acknowledgement.
func (s *stream) ack(m ack) string {
	e := s.e
	var ep *epoch
	for _, i := range e.inflight {
		if i.number == m.epoch {
			ep = i
		}
	}
	switch {
	case ep == nil || m.epoch > s.sentUpTo:
		return "an epoch that was not sent is acknowledged"
	case ep.sum != 0 && ep.sum != m.sum:
		return "the replica holds something else"
	}
	e.gap()
	s.lastAck = e.p.now()
	s.acked = true
	e.epochs.Acknowledged(e.p.now()-ep.captured, e.p.now()-ep.captured)
	e.dropHeld(m.epoch, m.sum, true)
	e.step(primaryfsm.Acked{Stream: s.id, Epoch: m.epoch})
	return ""
}

func (e *engine) dropHeld(upTo raftstate.Epoch, sum digest, acked bool) {
	for len(e.inflight) > 0 && e.inflight[0].number <= upTo {
		e.inflight = e.inflight[1:]
	}
	if acked && e.final.epoch != 0 && e.final.epoch == upTo {
		e.final.sum, e.final.acked = sum, true
	}
	if !e.image.processID.IsZero() {
		e.image.last, e.image.sum = upTo, sum
	}
}

// poke has the sender send what is due.
func (s *stream) poke() {
	if s.poking {
		return
	}
	s.poking = true
	s.e.p.after(s.e.w.small()/2, func() {
		s.poking = false
		e := s.e
		if !s.up || s.end.closed {
			return
		}
		for _, ep := range e.inflight {
			if ep.number <= s.sentUpTo {
				continue
			}
			s.sentUpTo = ep.number
			m := &sent{number: ep.number, term: ep.term, syncing: ep.syncing, final: ep.final, before: s.chain, whole: ep.whole, run: ep.run, memory: ep.memory, base: ep.base, state: ep.state, frames: ep.frames, pages: ep.pages, deltas: ep.pages & s.cached, holds: ep.holds}
			if s.cached |= ep.pages; ep.memory == disksOnly {
				s.cached = 0
			}
			s.chain = s.chain.chain(ep.number, ep.state)
			m.sum = s.chain
			ep.sum = m.sum
			s.lastSent = e.p.now()
			s.end.send(m)
		}
		s.askPages()
	})
}
