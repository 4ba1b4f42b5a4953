package sim

import (
	"math/bits"
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// delayScale shortens the restart delay and the mirror's precedence, so that some faults of a schedule outlast them.
const delayScale = 50

// checkTimeout checks that a mirror asks for the guest only if the primary is known to be dead, or has sent no epoch for the restart delay.
func (s *side) checkTimeout(c raftstate.Command) {
	if c.Kind != raftstate.Promote {
		return
	}
	a, _ := s.core.Assignment()
	if waited := s.w.now - s.acked; a.Mirrored && !a.IsGone(a.Primary) && waited < s.p.host.real(a.Spec.RestartDelay()/delayScale) {
		s.w.fail(checkRestart, "the mirror %s asks for the guest %v after an epoch", short(s.p.processID), waited)
	}
}

// mirrorOverdue models the supervisor's method of that name.
func (h *host) mirrorOverdue(a *raftstate.Assignment) bool {
	if !a.CanStartWithoutMirror(h.name) {
		return false
	}
	if h.exitedIn != a.Term {
		h.exitedIn, h.exitedAt = a.Term, h.w.now
	}
	return h.w.now-h.exitedAt >= raftstate.MirrorPrecedence/delayScale
}

// strand ends a mirrored guest's primary, often with its host's power, while the mirror is cut off from Raft.
func (t *activeFault) strand(p *process) {
	t.away(p.host.other().node, time.Second+t.upTo(time.Second), true, true)
	if t.one(2) {
		p.die(false)
	} else {
		t.off(p.host.node, t.outage())
	}
}

// mirrors reports whether guests may be mirrored in this schedule.
func (w *World) mirrors() bool { return w.plan.Calm&calmMirror == 0 }

// staged reports whether a new replica becomes a mirror first.
func (w *World) staged() bool { return w.plan.Calm&calmStages == 0 }

// memoryMode is what an epoch carries of the guest's memory.
type memoryMode uint8

const (
	fullMemory memoryMode = iota
	disksOnly
	memoryCopy
)

// freed is the content of a page that a mirror has given back.
var (
	freed       = &event{}
	freedMemory = memory{holds: [pages]*event{freed, freed, freed, freed}}
)

// mirror models the engine's part in mirror mode.
type mirror struct {
	wanted   bool          // as last reported to the core
	fallback time.Duration // until then the replica counts as too slow for memory
	memory   memoryMode
	uncopied pageSet
}

func (e *engine) chooseMode() {
	on := e.p.newest.Spec.Mode == raftstate.Mirror || e.p.now() < e.mirror.fallback
	if e.begun && on != e.mirror.wanted {
		e.mirror.wanted = on
		e.feed(primaryfsm.MirrorWanted{On: on})
	}
}

// followMode stops replicating the memory, or starts to copy it, after a step of the core.
func (e *engine) followMode() {
	m, early := &e.mirror, e.w.mutant.dropsMemory
	switch {
	case !e.core.NeedsMemory() || early != nil && early(e):
		if m.memory != disksOnly {
			m.memory = disksOnly
			e.epochs.End()
		}
	case m.memory == disksOnly && e.core.Mirrored() && e.stream != nil && e.stream.up:
		m.memory, m.uncopied = memoryCopy, allPages
		e.p.machine.dirty, e.p.machine.unwatched = 0, 0
	}
	if m.memory == memoryCopy && e.w.one(2) {
		e.epochs.End()
	}
}

// takeMemory is takePages in any mode. A copy goes in rounds: an epoch carries only some of the pages that the replica lacks.
func (e *engine) takeMemory(whole bool) (pageSet, [pages]*event) {
	m := &e.mirror
	if m.memory == disksOnly {
		return 0, [pages]*event{}
	}
	taken, holds := e.takePages(whole)
	if m.memory == fullMemory && e.w.staged() && !e.core.Gated() && !e.core.FetchesPages() && e.w.one(3) { // too much was written without a stream
		m.memory, m.uncopied = memoryCopy, 0
	}
	if m.memory == memoryCopy {
		m.uncopied |= taken
		if taken = m.uncopied; !e.w.one(4) {
			taken &= pageSet(e.w.rng.Uint32())
		}
		if bad := taken & e.p.machine.memory.bad; bad != 0 { // reading them faults
			taken &^= bad
			e.damaged(bits.TrailingZeros8(uint8(bad)), false)
		}
		if m.uncopied &^= taken; m.uncopied == 0 {
			m.memory = fullMemory
		}
	}
	return taken, holds
}

// awaitBoot models a restart that waits for its start order. The disk is marked at once, and the daemon allows the boot later.
func (s *side) awaitBoot() {
	a, _ := s.core.Assignment()
	s.later(func(done func()) {
		s.p.after(s.w.diskDelay(), func() {
			defer done()
			d := &s.p.host.disk
			if d.broken {
				s.step(replicafsm.Failed{Err: "the disk can't be written"})
				return
			}
			if d.holds = s.image.state; s.run != nil && s.run.reported > 0 {
				d.holds = s.run.state
			}
			d.flush(d.holds)
			d.state, d.term, d.torn = "current", a.PrimaryTerm, false
		})
	})
	s.p.after(s.w.upTo(500*time.Millisecond), func() {
		s.p.gate() // as before any message of the daemon
		s.step(replicafsm.MayBoot{})
	})
}

// changeMode is an operator's change of mode or the fallback from a slow replica. Some are reversed before they are complete.
func (t *activeFault) changeMode() bool {
	if !t.w.mirrors() {
		return false
	}
	soon := t.upTo(time.Duration([]int{10, 60, 600}[t.rng.IntN(3)]) * time.Millisecond)
	if p := t.primary(); p != nil && t.one(4) {
		p.trace("falls back to a mirror for %v", soon)
		p.engine.mirror.fallback = p.now() + soon
		p.engine.chooseMode()
		return true
	}
	g := t.guest()
	if g.toggleMode(); t.one(2) {
		t.w.after(soon, g.toggleMode)
	}
	return true
}

// isolate cuts a primary off from its replica and from Raft for long enough that a mirror restarts the guest, often during a mode change.
func (t *activeFault) isolate() bool {
	p := t.primary()
	if p == nil || !p.engine.core.Steady() {
		return false
	}
	if p.newest.Mirrored && t.one(5) {
		t.strand(p)
		return true
	}
	if t.w.mirrors() && (!p.newest.Mirrored || t.one(2)) {
		p.host.g.toggleMode()
	}
	t.w.after(t.upTo(15*time.Millisecond), func() {
		if d := raftstate.DefaultRestartDelay/delayScale + 2*silence + t.upTo(time.Second); t.w.hostile {
			t.w.cutLink(0, d)
			t.w.cutLink(1, d)
			t.away(p.host.node, d, true, true)
		}
	})
	return true
}

func (g *guest) toggleMode() {
	mode := raftstate.Mirror
	if g.truth().Spec.Mode == mode {
		mode = raftstate.Checkpoints
	}
	g.w.ids++
	g.w.tracef("         guest %s is set to %s", g.name, mode)
	g.w.raft.commit(raftstate.Command{Kind: raftstate.SetMode, Guest: g.name, Term: g.truth().Term, Mode: mode, ID: "mode-" + strconv.Itoa(g.w.ids)})
}

// lastWrite is the newest event up to e that has written to the disk.
func (e *event) lastWrite() *event {
	for e != nil && e.reads {
		e = e.parent
	}
	return e
}

// promised is what an assignment's replica must hold before an event is seen outside.
func promised(a *raftstate.Assignment, seen *event) *event {
	if a.Mirrored {
		return seen.lastWrite()
	}
	return seen
}

// hasMemory checks that the replica of a fault-tolerant guest has every page, damaged or not.
func (c *checks) hasMemory() {
	t := c.g.truth()
	if p := c.w.processes[t.Replica]; t.FaultTolerant() && p.engine == nil && slices.Contains(p.side.image.memory.holds[:], freed) {
		c.w.fail(checkTolerant, "term %d is fault tolerant, and the replica %s lacks memory", t.Term, short(p.processID))
	}
}

// restarted checks a failover that boots the guest.
func (c *checks) restarted(p *process, a *raftstate.Assignment, disk *event) {
	c.w.Stats.Restarts++
	at := slices.IndexFunc(c.g.history, func(o raftstate.Assignment) bool { return o.Term == a.Term })
	if at < 1 || !c.g.history[at-1].Mirrored {
		c.w.fail(checkTolerant, "%s restarts a guest in term %d that was not mirrored", short(p.processID), a.Term)
	}
	if c.g.truth().Term != a.Term {
		return
	}
	if write := c.frontier.lastWrite(); !disk.contains(write) {
		c.w.fail(checkWrites, "%s restarts from event %d, and output has followed the write of event %d", short(p.processID), disk.number(), write.number())
	}
	c.frontier, c.saved = common(c.frontier, disk), common(c.saved, disk)
}
