package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The rules that are checked, as they are reported.
const (
	checkOutput   = "output commit"
	checkVoice    = "one voice"
	checkEntitled = "entitled failover"
	checkStale    = "no stale start"
	checkWrites   = "no acknowledged write lost"
	checkRead     = "no stale read"
	checkTolerant = "fault tolerance"
	checkHarm     = "no harm"
	checkRestart  = "no hasty restart"
	checkMemory   = "memory as it was written"
	checkLog      = "event log"
	checkProgress = "progress"
)

// Checks lists them.
func Checks() []string {
	return []string{checkOutput, checkVoice, checkEntitled, checkStale, checkWrites, checkRead, checkTolerant, checkRestart, checkHarm, checkMemory, checkLog, checkProgress}
}

// checks holds what an outside observer could see of a guest, and what must be true of it.
type checks struct {
	w        *World
	g        *guest
	frontier *event // the newest that was seen outside
	saved    *event // the newest write that was acknowledged to a client as being on the disk
	// voice is who has emitted anything under a term.
	voice map[raftstate.Term]raftstate.ProcessID
	// starts are the times at which the guest began to run.
	starts []started
	// held is what a process holds as a replica.
	held map[raftstate.ProcessID]*event
}

type started struct {
	processID raftstate.ProcessID
	term      raftstate.Term
	from      *event
	// restart is the step in which it booted on a mirror; 0: it did not.
	restart int
}

// acknowledged records what a replica holds when it has reported that it holds more.
func (c *checks) acknowledged(p *process, e *event) { c.held[p.processID] = e }

// holds is what a process is known to hold: what it runs, or what it has acknowledged.
func (c *checks) holds(p raftstate.ProcessID) *event {
	if q := c.w.processes[p]; q != nil && q.machine.state != nil && (q.engine != nil || c.held[p] == nil || q.machine.state.contains(c.held[p])) {
		return q.machine.state
	}
	return c.held[p]
}

// committed checks every entry that raises the term.
func (c *checks) committed(cmd raftstate.Command, before, after raftstate.Assignment) {
	w := c.w
	if after.Term <= before.Term {
		w.fail(checkEntitled, "%s leads from term %d to term %d", cmd.Kind, before.Term, after.Term)
	}
	if after.Primary != before.Primary && cmd.Kind != raftstate.Start {
		if before.Mode != raftstate.Protected || before.Replica != after.Primary {
			w.fail(checkEntitled, "%s gives the guest to %s, which was not entitled (%s, replica %s)", cmd.Kind, short(after.Primary), before.Mode, short(before.Replica))
		}
	}
	if c.hasMemory(); after.StartsMirrored() {
		c.mirroredStart(&after)
	}
	if after.Mode == raftstate.Protected && !c.holds(after.Replica).contains(promised(&after, c.frontier)) {
		w.fail(checkOutput, "%s makes %s a replica that lacks what was seen outside: it holds %d, %d was seen", cmd.Kind, short(after.Replica), c.holds(after.Replica).number(), c.frontier.number())
	}
	if cmd.Kind == raftstate.Start && before.Runs() {
		for _, p := range []raftstate.ProcessID{before.Primary, before.Replica} {
			if q := w.processes[p]; q != nil && q.alive && (p == before.Primary || !before.Mirrored) {
				w.fail(checkEntitled, "a cold start, and %s lives, which may have the guest in its memory", short(p))
			}
		}
	}
	if cmd.WithoutMirror {
		w.Stats.LoneStarts++
	}
	if after.Rewound == after.Term {
		if !c.g.forced {
			w.fail(checkStale, "%s starts the guest from a disk that is not known to be current, and no operator has requested it", short(after.Primary))
		}
		if n := w.node(after.Primary.Host); !n.events.has(line{kind: lineOperator, guest: c.g}) {
			w.fail(checkLog, "an operator's request is carried out on %s and is in no event log", n.name)
		}
	}
	if after.Runs() {
		c.g.forced = false // a request applies to what the operator saw: a guest that no host runs
	}
}

// started checks every guest that begins to run. cold means from a disk.
func (c *checks) started(p *process, a *raftstate.Assignment, cold bool) {
	w := c.w
	from := p.machine.state
	if w.tracing {
		w.tracef("%-4s     RUNS in term %d from event %d", short(p.processID), a.Term, from.number())
	}
	w.Stats.Starts++
	entitled := false
	for i := range c.g.history {
		entitled = entitled || c.g.history[i].Term == a.Term && c.g.history[i].Primary == p.processID
	}
	if !entitled {
		w.fail(checkEntitled, "%s runs the guest in term %d, and no committed entry allows that", short(p.processID), a.Term)
	}
	s := started{processID: p.processID, term: a.Term, from: from}
	if p.restarted {
		s.restart = w.steps
		c.restarted(p, a, from)
	}
	// A process that was superseded before it began may run briefly; what it then emits is checked.
	if c.g.truth().Term == a.Term {
		c.goesOn(p, a, from, cold)
	}
	x := line{kind: lineFailover, guest: c.g, processID: p.processID, term: a.Term}
	if cold {
		x.kind = lineStart
		if !p.host.events.has(x) {
			w.fail(checkLog, "%s starts the guest in term %d before the event log records it", short(p.processID), a.Term)
		}
	} else {
		w.after(noteLimit, func() {
			if p.alive && !p.frozen() && p.frozenUntil < w.now-noteLimit && !p.ending && !p.host.events.tried(x) {
				w.fail(checkLog, "%s has taken the guest over in term %d, and the event log does not say so", short(p.processID), a.Term)
			}
		})
	}
	c.starts = append(c.starts, s)
}

// goesOn checks the state from which the guest's new owner resumes.
func (c *checks) goesOn(p *process, a *raftstate.Assignment, from *event, cold bool) {
	w := c.w
	if a.Rewound == a.Term {
		// The operator has accepted the loss: what was seen of the lost part is of another life.
		c.frontier, c.saved = common(c.frontier, from), common(c.saved, from)
		return
	}
	if !from.contains(c.saved) {
		w.fail(checkWrites, "%s goes on from event %d, and all up to event %d was reported to be on the disk", short(p.processID), from.number(), c.saved.number())
	}
	if from.contains(c.frontier) {
		return
	}
	if cold && p.host.disk.torn {
		// A power cut of all that had the guest in memory: a computer that was never more than one.
		c.frontier = common(c.frontier, from)
		return
	}
	check := checkOutput
	if cold {
		check = checkStale
	}
	w.fail(check, "%s goes on from event %d, which lacks event %d that was seen outside", short(p.processID), from.number(), c.frontier.number())
}

// abandoned checks processes that are commanded to exit before they have achieved anything: that happens now and then,
// but if it repeats it is a loop.
func (c *checks) abandoned(p *process) {
	h := p.host
	if p.vain || p.engine != nil || p.side.conns != 0 {
		return // a restarted daemon repeats the command to a process that has not exited
	}
	p.vain = true
	h.vain = append(h.vain, c.w.now)
	if n := len(h.vain); n >= vainMax && c.w.now-h.vain[n-vainMax] < time.Second {
		c.w.fail(checkProgress, "%d processes of guest %s were started on %s within a second, and none was wanted", vainMax, c.g.name, h.name)
	}
}

// vainMax is how many processes may be started in vain within a second. Each loss of both copies at once costs one.
const vainMax = 10

// emitted checks everything that leaves a host; a is what the process believes.
func (c *checks) emitted(p *process, a raftstate.Assignment, f *event) {
	w := c.w
	w.Stats.Outputs++
	if p.host.disk.owner != p {
		w.fail(checkVoice, "%s emits, and does not have the disk", short(p.processID))
	}
	if who, ok := c.voice[a.Term]; ok && who != p.processID {
		w.fail(checkVoice, "%s and %s both emit in term %d", short(who), short(p.processID), a.Term)
	}
	c.voice[a.Term] = p.processID
	away := (p.frozenUntil - p.frozenSince) * time.Duration(p.host.rate) / 1000
	if away > silence+heartbeat && p.confirmed < p.frozenUntil {
		w.fail(checkVoice, "%s emits event %d after it was frozen for %v, and has not asked", short(p.processID), f.number(), p.frozenUntil-p.frozenSince)
	}
	if d := &p.host.disk; d.state != "current" || d.term < a.PrimaryTerm {
		w.fail(checkStale, "%s emits as the primary since term %d, its disk is %q with a marker of term %d", short(p.processID), a.PrimaryTerm, d.state, d.term)
	}
	for _, s := range c.starts {
		if s.term > a.Term && s.restart != 0 && !s.from.contains(f) && s.from.contains(f.lastWrite()) {
			if f.born > s.restart {
				w.fail(checkRead, "%s emits event %d, which happened after %s had restarted the guest", short(p.processID), f.number(), short(s.processID))
			}
			return // a late reply from before the restart
		}
		if s.term > a.Term && s.processID != p.processID && !s.from.contains(f) {
			w.fail(checkVoice, "%s emits event %d in term %d, %s goes on since term %d from event %d", short(p.processID), f.number(), a.Term, short(s.processID), s.term, s.from.number())
		}
	}
	if t := c.g.truth(); t.Mode == raftstate.Protected && t.Primary == p.processID && !c.holds(t.Replica).contains(promised(t, f)) {
		w.fail(checkOutput, "%s emits event %d while protected, the replica %s holds %d", short(p.processID), f.number(), short(t.Replica), c.holds(t.Replica).number())
	}
	switch {
	case f.contains(c.frontier):
		c.frontier = f
	case !c.frontier.contains(f):
		w.fail(checkOutput, "%s emits event %d, which is of another history than event %d", short(p.processID), f.number(), c.frontier.number())
	}
	if f.saves.number() > c.saved.number() && f.contains(f.saves) {
		c.saved = f.saves
	}
}

// final checks what is left at the end.
func (c *checks) final() {
	t := c.g.truth()
	for _, h := range c.g.hosts {
		if !h.events.tried(line{kind: lineRole, guest: c.g, term: t.Term}) {
			c.w.fail(checkLog, "term %d came, and the event log of %s does not say so", t.Term, h.name)
		}
	}
}

// stuck returns why the guest is not in the expected state once nothing is in its way, or "" if it is.
func (c *checks) stuck() string {
	w := c.w
	t := c.g.truth()
	for _, h := range c.g.hosts {
		if !h.works() || h.seen < len(c.g.history)-1 {
			return "a host does not know the newest assignment"
		}
	}
	if t.Mode == raftstate.Stopped && t.Desired == raftstate.DesiredStopped {
		return "the guest is stopped"
	}
	if t.Mode != raftstate.Protected {
		return "the guest is not protected"
	}
	p := w.processes[t.Primary]
	switch {
	case p == nil || !p.alive || p.engine == nil:
		return "the primary is not there"
	case !p.engine.core.Steady():
		return "the primary is not protected"
	case t.Mirrored != (t.Spec.Mode == raftstate.Mirror):
		return "the guest is not in the wanted mode"
	case t.Mirrored && w.processes[t.Replica].side.image.memory != freedMemory:
		return "the mirror keeps memory"
	case p.machine.off:
		return "the guest is off"
	case p.machine.state.number()-c.frontier.number() > 200:
		return "no output of the guest reaches clients"
	}
	return ""
}

func (c *checks) story(what string) string {
	var b strings.Builder
	t := c.g.truth()
	fmt.Fprintf(&b, "%s: guest %s is %s in term %d, primary %s, replica %s", what, c.g.name, t.Mode, t.Term, short(t.Primary), short(t.Replica))
	for _, h := range c.g.hosts {
		fmt.Fprintf(&b, "; %s disk %s %d", h.name, h.disk.state, h.disk.term)
		for _, p := range h.procs {
			fmt.Fprintf(&b, ", %s is %s", short(p.processID), p.side.core.State())
			if p.engine != nil {
				fmt.Fprintf(&b, " and %s: %s", p.engine.core.Mode(), p.engine.core.Detail())
			}
		}
	}
	return b.String()
}
