package pair

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// withModeChanges begins a schedule with a change to mirror mode, and inserts further changes. Some are hit by the next incident.
func withModeChanges(seed uint64, all []incident) (mixed []incident) {
	d := newDice(seed, "modes", 0)
	mixed = []incident{{kind: "script", script: (*world).shortenRestartDelay}}
	for n, i := range all {
		if n == 0 || d.n(3) == 0 {
			change := incident{kind: "mode", after: i.after, long: d.duration(8 * time.Millisecond), n: d.n(12)}
			if n > 0 && d.n(2) == 0 {
				change.kind = []string{"link fails in a copy", "reset in a copy", "copy is cancelled"}[d.n(3)]
			}
			if mixed = append(mixed, change); d.n(2) == 0 {
				i.after = d.duration(15 * time.Millisecond)
			}
		}
		mixed = append(mixed, i)
	}
	return mixed
}

func inWantedMode(a raftstate.Assignment) bool {
	return a.Mode == raftstate.Protected && a.Mirrored == (a.Spec.Mode == raftstate.Mirror)
}

func (w *world) setMode(mode raftstate.OutputMode) {
	w.commit(raftstate.Command{Kind: raftstate.SetMode, Guest: guestName, Term: w.assignment().Term, Mode: mode.Named()}, nil)
}

// shortenRestartDelay lets incidents outlast the delay.
func (w *world) shortenRestartDelay() {
	w.commit(raftstate.Command{Kind: raftstate.SetRestartDelay, Guest: guestName, Term: w.assignment().Term, RestartDelayMS: 1000}, nil)
}

func (w *world) toggleMode() {
	if w.assignment().Spec.Mode == raftstate.Mirror {
		w.setMode(w.mode)
	} else {
		w.setMode(raftstate.Mirror)
	}
}

// changeMode changes to mirror mode or from it, and sometimes back before that is complete.
func (w *world) changeMode(i incident) {
	if w.toggleMode(); i.n%3 == 0 {
		w.sleep(i.long / 2)
		w.toggleMode()
	}
}

// primaryStatus is empty if there is no primary.
func (w *world) primaryStatus() (s ipc.Status) {
	if p := w.process(w.assignment().Primary); p != nil && !p.dead() {
		if e := p.roles.Engine(); e != nil {
			e.Status(&s)
		}
	}
	return s
}

func (w *world) usedLink() int {
	return slices.IndexFunc(w.primaryStatus().Links, func(l ipc.Link) bool { return l.Used })
}

func (w *world) copiesMemory() bool {
	return slices.ContainsFunc(w.primaryStatus().Facts, func(f ipc.Fact) bool { return f.Kind == ipc.FactMemoryCopy })
}

// within waits for a condition that other incidents may prevent.
func within(limit time.Duration, holds func() bool) {
	for end := time.Now().Add(limit); !holds() && time.Now().Before(end); {
		time.Sleep(limit / 200)
	}
}

// interruptCopy starts a memory copy, by a mode change or a switchover, and does something in the middle of it.
func (w *world) interruptCopy(i incident, interrupt func()) {
	w.setMode(raftstate.Mirror)
	within(time.Second, func() bool { return w.primaryStatus().Mode == ipc.ModeMirrored })
	w.sleep(i.after / 4)
	if p := w.process(w.assignment().Primary); p != nil && i.n%4 == 1 {
		p.switchover()
	} else {
		w.setMode(w.mode)
	}
	within(silence/2, w.copiesMemory)
	if w.sleep(i.long / 2); w.copiesMemory() {
		w.count("memory copies interrupted")
	}
	interrupt()
}

// restart is a boot on a mirror. The former primary may still be running.
type restart struct {
	by     *process
	before life
	last   uint64 // no state before the boot has a higher id
	disk   *sectors
}

// checkRestart checks that a process may boot the guest; the mutex is held.
func (w *world) checkRestart(p *process, restarts bool, found *sectors) {
	if !w.mayBoot[p.processID] {
		go w.violation("fault tolerance", "%v boots a guest that it should have resumed", p)
	}
	if restarts {
		w.counts["restarts"]++
		w.restart = restart{p, w.life, w.last.Load(), found}
	}
}

// allowsLate reports whether a frame of the guest's life before the restart may still leave: it is not a stale read,
// and acknowledges no lost write.
func (r *restart) allowsLate(p *process, id uint64) bool {
	f := r.before.states[id]
	if f == nil || p == r.by || id > r.last {
		return false
	}
	_, _, ok := r.before.misses(f, r.disk)
	return ok
}

// checkFreed checks that a mirrored guest costs neither dirty logging nor memory on its replica.
func (w *world) checkFreed(primary, replica *process) {
	if _, err := primary.m.PageDirty(0); err == nil {
		w.violation("mirror", "%v logs the dirty pages of a mirrored guest", primary)
	}
	if from, to, err := replica.m.ram.Populated(0, replica.m.ram.Pages()); err != nil || from < to {
		w.violation("mirror", "the mirror %v keeps pages %d to %d (error: %v)", replica, from, to, err)
	}
}
