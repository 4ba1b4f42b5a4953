package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// Times of the drivers, as in their defaults.
const (
	heartbeat       = ipc.DefaultHeartbeat
	silence         = ipc.DefaultSilence
	maxEpoch        = ipc.DefaultMaxEpoch
	askAgain        = ipc.DefaultRetry
	contact         = 4 * silence // of a replica that waits for its primary's next stream
	switchoverLimit = 2 * time.Second
	ackLimit        = 5 * time.Second
	handshakeLimit  = 5 * time.Second
)

// machine is a guest's machine.
type machine struct {
	running bool
	stopped bool // for good
	off     bool // the guest has switched itself off
	state   *event
	memory  memory
	dirty   pageSet // written since the last capture
	// unwatched are those that a synchronization has not come to: what is written to them is not recorded.
	unwatched pageSet
	// forgotten are those that a mistaken capture has forgotten.
	forgotten pageSet
}

// process is a data-plane process: dataplane's.
type process struct {
	w         *World
	host      *host
	processID raftstate.ProcessID
	began     time.Duration
	cold      bool // was started for a cold start
	// accepts: at an operator's request it may start from a disk whose blocks are from different points in time.
	accepts bool
	// resumes is the suspension for which it was started. It has loaded its image, and has resumed the guest.
	resumes         raftstate.Term
	loaded, resumed bool
	restarted       bool // it has booted the guest when it last became the primary

	alive       bool
	frozenSince time.Duration
	frozenUntil time.Duration
	confirmed   time.Duration // when Raft last had an answer for it
	ending      bool
	vain        bool // it was abandoned before it had come to anything

	machine  machine
	side     *side
	live     func() // the guest's next step
	engine   *engine
	newest   raftstate.Assignment
	peer     ipc.Peer
	sentPeer ipc.Peer // by the daemon, last
	last     raftstate.Epoch
	stood    bool // it may not have run since alived, and its gate has not checked the clock yet
	alived   time.Duration
	saved    *event // up to here the guest's writes were acknowledged as being on the disk
	failed   bool   // the disk has failed under it
}

func newProcess(h *host, cold bool) *process {
	w := h.w
	w.incarnations++
	p := &process{w: w, host: h, processID: raftstate.ProcessID{Host: h.name, Incarnation: w.incarnations}, began: w.now, cold: cold, alive: true}
	h.disk.owner = p
	w.processes[p.processID] = p
	p.side = newSide(p)
	p.live = p.guest
	return p
}

func short(p raftstate.ProcessID) string {
	if p.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%s%d", p.Host, p.Incarnation)
}

func (p *process) trace(format string, args ...any) {
	if p.w.tracing {
		p.w.tracef("%-4s     %s", short(p.processID), fmt.Sprintf(format, args...))
	}
}

func (p *process) frozen() bool { return p.frozenUntil > p.w.now }

// after runs something in the process, later: not at all in a dead one, after its sleep in a frozen one.
func (p *process) after(d time.Duration, fn func()) { p.w.put(d, due{p, fn}) }

func (p *process) run(fn func()) {
	switch {
	case !p.alive:
	case p.frozen():
		// Who wakes first is anybody's guess.
		p.after(p.frozenUntil-p.w.now+p.w.small(), fn)
	default:
		fn()
	}
}

// freeze stops all of the process for a while.
func (p *process) freeze(d time.Duration) {
	p.trace("is frozen for %v", d)
	p.standStill()
	if !p.frozen() {
		p.frozenSince = p.w.now
	}
	p.frozenUntil = max(p.frozenUntil, p.w.now+d)
}

// die ends the process at once. silent means that its host does not notify its peers either.
func (p *process) die(silent bool) {
	if !p.alive {
		return
	}
	p.trace("dies")
	p.alive = false
	p.machine.running = false
	if p.host.disk.owner == p {
		p.host.disk.owner = nil
	}
	for _, c := range p.w.conns {
		for _, e := range c.ends {
			if e.p == p && !e.closed && !silent {
				e.closed = true
				e.other().arrive(errReset)
			}
		}
	}
	p.host.ended(p)
}

// standStill is called before the process stops running, or its clock jumps. The gate and the silence detector read the
// clock continuously, so they read it shortly before and shortly after; nothing happens in between.
func (p *process) standStill() {
	if p.frozen() {
		return
	}
	p.side.poll()
	if phase := p.w.upTo(silence / 8); !p.stood {
		p.stood, p.alived = true, p.now()-phase
		p.timer(silence/8-phase, p.gate)
	}
}

// now is the time on the process's machine.
func (p *process) now() time.Duration { return p.host.clock() }

// timer runs something after a while of the machine's time.
func (p *process) timer(d time.Duration, fn func()) { p.after(p.host.real(d), fn) }

// gate notices that the process did not run.
func (p *process) gate() {
	if !p.stood {
		return
	}
	p.stood = false
	if p.now()-p.alived > silence {
		p.side.step(replicafsm.Stalled{})
	}
}

func (p *process) propose(c raftstate.Command) {
	if p.w.tracing {
		p.trace("asks %s term=%d epoch=%d", c.Kind, c.Term, c.Epoch)
	}
	p.w.after(p.w.small(), func() { p.host.ask(p, c) }) // it has left the process
}

func (p *process) assigned(a *raftstate.Assignment) {
	p.gate()
	if p.ending {
		return
	}
	if a.Term >= p.newest.Term {
		if a.Term > p.newest.Term {
			p.trace("learns of term %d", a.Term)
		}
		p.newest = *a
	}
	if p.outlived(&p.newest) {
		p.abandon()
	}
	if e := p.engine; e != nil {
		e.assigned(a)
	}
	p.side.step(replicafsm.Applied{Assignment: *a})
}

func (p *process) answered(id string, v *raftstate.Verdict) {
	p.gate()
	if p.ending {
		return
	}
	if e := p.engine; e != nil {
		e.answered(id, v)
	}
	ev := replicafsm.Answered{ID: id, Unknown: v == nil}
	if v != nil {
		ev.Verdict = *v
	}
	p.side.step(ev)
}

func (p *process) daemonBack() {
	p.side.step(replicafsm.Retry{})
	if p.engine != nil {
		p.engine.retry()
	}
}

func (p *process) meet(peer ipc.Peer) {
	p.peer = peer
	if p.engine != nil {
		p.engine.setPeer(peer)
	}
}

func (p *process) abandon() { p.side.step(replicafsm.Abandon{}) }

func (p *process) role() ipc.Role {
	switch p.side.core.State() {
	case replicafsm.Syncing, replicafsm.Replica, replicafsm.Promoting:
		return ipc.RoleReplica
	case replicafsm.Activating, replicafsm.Primary:
		return ipc.RolePrimary
	case replicafsm.Ended:
		return ipc.RoleLoser
	}
	return ipc.RoleWaiting
}

// begin makes this process the primary and runs its machine.
func (p *process) begin(s start) {
	if s.assignment.StartsMirrored() {
		s.last = s.assignment.Base
	}
	p.last = s.last
	e := newEngine(p)
	p.engine = e
	e.setPeer(p.peer)
	e.begin(s)
	if p.newest.Term >= s.assignment.Term {
		e.assigned(&p.newest)
	}
	if e.over {
		return
	}
	p.machine.running, p.machine.stopped = true, false
	p.host.g.checks.started(p, &s.assignment, s.cold)
	p.after(p.w.guestPace(), p.live)
}

// guest is the guest's own life: it does things, has some of them seen, and flushes its disk now and then.
func (p *process) guest() {
	e, m := p.engine, &p.machine
	if e == nil || m.stopped || !m.running {
		return
	}
	switch d := &p.host.disk; {
	case e.epochs.StaysPaused() || m.off:
	case d.broken:
		p.diskError()
	default:
		at := p.w.rng.IntN(3 * pages * pages)
		writes, reads, next := at%pages, at/pages%pages, p.w.alike(m.state)
		if next != nil && next.lived { // by the previous primary: it would report flushes that this one has not made
			next = nil
		}
		if next != nil {
			writes = int(next.page)
		}
		if !p.touch(writes, reads) {
			break
		}
		if next == nil {
			next = p.w.then(m.state, at/(pages*pages) == 0, writes)
		}
		m.state, next.lived = next, true
		m.memory.holds[writes] = m.state
		m.dirty |= 1 << writes &^ m.unwatched
		d.holds = m.state
		if p.saved != nil && m.state.contains(p.saved) {
			m.state.saves = p.saved
		}
		e.wrote()
		if m.state.output {
			e.output(m.state)
		}
		if p.w.one(6) {
			p.flush()
		}
	}
	p.after(p.w.guestPace(), p.live)
}

// flush is the guest having its disk made durable.
func (p *process) flush() {
	e, d := p.machine.state, &p.host.disk
	if p.w.mutant.flushLies {
		p.saved = e
		return
	}
	p.after(p.w.diskDelay(), func() {
		switch {
		case d.owner != p || p.engine == nil || p.machine.stopped || !p.machine.state.contains(e):
		case d.broken:
			p.diskError()
		default:
			d.flush(e)
			p.saved = e
		}
	})
}

// diskError models dataplane's: while a replica is entitled, the guest never sees the error. Alone, the guest gets it,
// and retries.
func (p *process) diskError() {
	if !p.failed && p.newest.Mode == raftstate.Protected {
		p.failed = true
		p.engine.fault("the disk can't be written")
	}
}

// diskFailed is watchDisks: this process may neither acknowledge nor take over any more.
func (p *process) diskFailed() {
	if p.failed || p.ending {
		return
	}
	p.failed = true
	if p.engine != nil {
		p.engine.fault("the disk can't be written")
		return
	}
	p.side.step(replicafsm.Failed{Err: "the disk can't be written"})
}

// powerOff is the guest switching itself off.
func (p *process) powerOff() {
	if p.engine == nil || p.machine.off || !p.machine.running || p.engine.epochs.StaysPaused() {
		return
	}
	p.trace("the guest switches itself off")
	p.machine.off = true
	p.engine.powerOff()
}

// end stops everything and ends the process.
func (p *process) end(how replicafsm.ExitReason, why string) {
	p.trace("ends: %s (%s)", how, why)
	p.ending = true
	p.machine.stopped = true
	if p.engine != nil {
		p.engine.close()
	}
	for _, id := range slices.Sorted(maps.Keys(p.side.sessions)) {
		p.side.sessions[id].end.close() // in a fixed order: each draws a delay
	}
	p.after(p.w.small(), func() { p.die(false) })
}
