package pair

import (
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// incident is something that happens to the pair.
type incident struct {
	after  time.Duration // the guest runs for so long before
	kind   string
	host   string
	long   time.Duration
	n      int
	script func(*world) // of the kind "script"
}

// incidents are the kinds, with how often each is drawn.
var incidents = []struct {
	kind   string
	weight int
	do     func(w *world, i incident)
}{
	{"nothing", 4, func(*world, incident) {}},
	{"reset", 3, func(w *world, _ incident) { w.net.breakAll() }},
	{"cut", 3, func(w *world, i incident) { w.cut(i.long, i.n%3) }},
	{"kill", 4, func(w *world, i incident) { w.hosts[i.host].killAll() }},
	{"power", 6, func(w *world, i incident) { w.losePower(i) }},
	{"all lose power", 2, func(w *world, i incident) {
		for n, name := range w.names {
			i.host, i.n = name, i.n/(n+1)
			w.losePower(i)
		}
	}},
	{"stall", 3, func(w *world, i incident) {
		for _, p := range w.hosts[i.host].living() {
			p.stand(i.long / 2)
		}
	}},
	{"switchover", 4, func(w *world, _ incident) {
		for _, p := range w.all() {
			p.switchover()
		}
	}},
	{"switchover, and power", 3, func(w *world, i incident) { // of the one who gave the guest away
		a := w.assignment()
		if p := w.process(a.Primary); p != nil && p.roles.Engine() != nil && !p.dead() && !p.frozen() {
			p.switchover()
			w.sleep(i.after + 10*time.Millisecond)
			i.host = a.Primary.Host
			w.losePower(i)
		}
	}},
	{"no majority", 2, func(w *world, i incident) { w.mute.Store(true); w.later(i.long, func() { w.mute.Store(false) }) }},
	{"log behind", 2, func(w *world, i incident) {
		h := w.hosts[i.host]
		h.behind.Store(true)
		w.later(i.long, func() { h.behind.Store(false); h.nudge() })
	}},
	{"daemon away", 2, func(w *world, i incident) {
		h := w.hosts[i.host]
		h.away.Store(true)
		w.later(i.long, func() {
			h.away.Store(false)
			h.nudge()
			for _, p := range h.living() {
				p.roles.Connected()
			}
		})
	}},
	{"snapshots", 2, func(w *world, i incident) {
		s := w.snapshot()
		w.leader.mu.Lock()
		if s.Index() == w.leader.state.Index() {
			w.leader.state = s
		}
		w.leader.mu.Unlock()
		w.hosts[i.host].older.Store(true)
	}},
	{"members", 2, func(w *world, i incident) { w.members(i) }},
	{"stop", 1, func(w *world, i incident) { w.stops(i, false) }},
	{"delete", 1, func(w *world, i incident) { w.stops(i, true) }},
	{"forced start", 2, func(w *world, i incident) { w.operatorCommand(i) }},
	{"event log full", 1, func(w *world, i incident) {
		h := w.hosts[i.host]
		h.mutes.Store(true)
		h.hurt.Store(true)
		w.later(i.long, func() { h.mutes.Store(false) })
	}},
	{"disk fails", 2, func(w *world, i incident) {
		disks := w.hosts[i.host].volume()
		w.hosts[i.host].hurt.Store(true)
		disks.Break([]syscall.Errno{syscall.EIO, syscall.ENOSPC}[i.n%2])
		w.later(i.long/4, func() { disks.Break(0) })
	}},
	{"no room", 4, func(w *world, i incident) { // which is no fault of anybody's disk
		hosts := []*host{w.hosts[i.host]}
		if i.n%3 == 0 {
			hosts = []*host{w.hosts["a"], w.hosts["b"], w.hosts["c"]}
		}
		for _, h := range hosts {
			h.volume().Fill(true)
			w.later(min(i.long*time.Duration(1+i.n%4*8), 10*time.Second), func() { h.volume().Fill(false) })
		}
	}},
	{"places", 0, func(w *world, i incident) { w.places(i) }},                                             // a test's own
	{"hand over", 0, func(w *world, _ incident) { w.handsOver() }},                                        // the same
	{"replica runs out of space", 0, func(w *world, _ incident) { w.outgrown() }},                         // the same
	{"replica's disk stands still", 0, func(w *world, _ incident) { w.stalled() }},                        // the same
	{"slow fsyncs", 0, func(w *world, i incident) { w.slowFsyncs(w.hosts[i.host], i.after/4, 4*i.long) }}, // see withLockstepIncidents
	{"replica shuts down", 0, func(w *world, i incident) { w.isolateReplica(2 * i.long).shutDown() }},     // the same
	{"replica is isolated", 0, func(w *world, i incident) { w.isolateReplica(2 * i.long) }},               // the same
	{"mode", 0, func(w *world, i incident) { w.changeMode(i) }},                                           // see withModeChanges
	{"link fails in a copy", 0, func(w *world, i incident) { w.interruptCopy(i, func() { w.net.breakLink(w.usedLink()) }) }},
	{"reset in a copy", 0, func(w *world, i incident) { w.interruptCopy(i, w.net.breakAll) }},
	{"copy is cancelled", 0, func(w *world, i incident) { w.interruptCopy(i, func() { w.changeMode(i) }) }},
	{"script", 0, func(w *world, i incident) { i.script(w) }},
	{"slow disks", 5, func(w *world, i incident) {
		w.later(0, func() { w.slow(w.hosts[i.host], i.long) })
	}},
	{"page", 3, func(w *world, i incident) {
		for _, p := range w.all() {
			if p.dead() || p.host.name != i.host {
				continue
			}
			p.host.hurt.Store(true)
			if p.roles.Engine() != nil {
				p.m.hurt(i.n)
			} else if state, _, whole := p.roles.Side().State(); whole && state == replicafsm.Replica {
				p.m.lose(i.n)
			}
		}
	}},
	{"block", 3, func(w *world, i incident) {
		for _, p := range w.all() {
			if !p.dead() && p.roles.Engine() != nil {
				p.m.badBlock(i.n % usedBlocks)
			}
		}
	}},
	{"respite", 2, func(w *world, _ incident) { w.respite() }},
}

// plan draws a schedule.
func plan(seed uint64) []incident {
	d, total := newDice(seed, "plan", 0), 0
	for _, k := range incidents {
		total += k.weight
	}
	var all []incident
	for range 3 + d.n(12) {
		i := incident{after: d.duration(60 * time.Millisecond), host: []string{"a", "b", "a", "b", "a", "b", "c"}[d.n(7)], long: d.duration(600 * time.Millisecond), n: 1 + d.n(40)}
		switch d.n(6) {
		case 0, 1:
			i.after = d.duration(400 * time.Millisecond)
		case 2:
			i.after = d.duration(3 * time.Millisecond) // in the midst of what the one before has begun
		}
		if d.n(12) == 0 {
			i.after = d.duration(5 * time.Second)
		}
		if d.n(6) == 0 {
			i.long *= 10
		}
		at := d.n(total)
		for _, k := range incidents {
			if at -= k.weight; at < 0 {
				i.kind = k.kind
				break
			}
		}
		all = append(all, i)
	}
	return all
}

func (w *world) do(i incident) {
	w.sleep(i.after)
	w.trace("== %s: %s, %v, %d", i.kind, i.host, i.long, i.n)
	w.count(i.kind)
	for _, k := range incidents {
		if k.kind == i.kind {
			k.do(w, i)
		}
	}
}

// sleep lets the schedule go on for a while.
func (w *world) sleep(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !w.broken(); {
		time.Sleep(min(time.Until(end), 10*time.Millisecond))
	}
}

// later ends something after a while, or when all is to be well.
func (w *world) later(d time.Duration, fn func()) {
	w.undo.Go(func() {
		w.wait(d)
		fn()
	})
}

// wait is what disturbances last.
func (w *world) wait(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-w.calm:
	}
}

// losePower has the power go between two operations on the host's disks.
func (w *world) losePower(i incident) {
	h := w.hosts[i.host]
	h.mu.Lock()
	h.dark = i.long
	disks := h.disks
	h.mu.Unlock()
	disks.CutAfter(i.n)
	w.later(200*time.Millisecond, func() { disks.Cut() }) // a host that does nothing
}

// slow has a host's disks answer late for a while.
func (w *world) slow(h *host, d time.Duration) {
	late := w.dice("slow "+h.name, uint64(d))
	for end := time.Now().Add(d); time.Now().Before(end) && !w.isCalm(); w.wait(late.duration(10 * time.Millisecond)) {
		for _, p := range h.living() {
			for _, disk := range p.store.Disks() {
				if err := disk.Inject(ipc.DiskFault{Kind: ipc.DiskHangs, Seconds: (time.Millisecond + late.duration(60*time.Millisecond)).Seconds()}); err != nil {
					w.violation("start", "%v", err)
				}
			}
		}
		w.wait(late.duration(60 * time.Millisecond))
	}
}

func (w *world) isCalm() bool {
	select {
	case <-w.calm:
		return true
	default:
		return false
	}
}

// cut cuts the links of host a: both ways, or one of them.
func (w *world) cut(d time.Duration, which int) {
	for _, name := range w.names[1:] {
		for n, way := range [][2]string{{"a", name}, {name, "a"}} {
			if which == 0 || which == n+1 {
				w.net.setCut(way[0], way[1], true)
				w.later(d, func() { w.net.setCut(way[0], way[1], false) })
			}
		}
	}
}

// members has a host take the place of the one where the replica is.
func (w *world) members(i incident) {
	a := w.assignment()
	leaves := w.chosen(a)
	for _, name := range w.names {
		w.hosts[name].member.Store(name != leaves)
	}
	w.trace("%s leaves", leaves)
	if h := w.hosts[leaves]; h != nil {
		h.killAll()
		w.later(10*i.long, func() { h.member.Store(true) })
	}
}

// stops has an operator stop the guest, and start it again or make another of its name.
func (w *world) stops(i incident, deletes bool) {
	operatorCommand := func(kind raftstate.Kind, c raftstate.Command) bool {
		c.Kind, c.Guest = kind, guestName
		v, _ := w.commit(c, nil)
		return v.Applied
	}
	if !operatorCommand(raftstate.SetDesired, raftstate.Command{Desired: raftstate.DesiredStopped}) {
		return
	}
	for end := time.Now().Add(recoveryTimeout); time.Now().Before(end) && !w.broken(); w.sleep(silence / 2) {
		if w.assignment().Mode == raftstate.Stopped {
			break
		}
	}
	w.sleep(i.after)
	if deletes && operatorCommand(raftstate.Delete, raftstate.Command{}) {
		w.sleep(i.after)
		w.create()
		return
	}
	for !w.broken() && !operatorCommand(raftstate.SetDesired, raftstate.Command{Desired: raftstate.DesiredRunning}) {
		w.sleep(silence)
	}
}

// operatorCommand acts as an operator who has lost all hosts but one: it declares them powered off, and has the
// remaining one start the guest from its disks.
func (w *world) operatorCommand(i incident) {
	for _, name := range w.names {
		if name != i.host {
			w.losePower(incident{host: name, n: i.n, long: recoveryTimeout / 4})
		}
	}
	w.sleep(3 * silence)
	a := w.assignment()
	for _, p := range a.ProcessIDs() {
		if p.Host == i.host {
			w.trace("no forced start: %v is to resume", p)
			return
		}
	}
	for _, p := range a.ProcessIDs() {
		if !a.IsGone(p) {
			w.commit(raftstate.Command{Kind: raftstate.Disclaim, Guest: guestName, Term: a.Term, By: p, Operator: "operator", Reason: "its host is off"}, nil)
		}
	}
	w.trace("%s is asked to start the guest", i.host)
	w.hosts[i.host].startRequested.Store(true)
	w.hosts[i.host].nudge()
	for end := time.Now().Add(recoveryTimeout / 5); time.Now().Before(end) && !w.broken(); w.sleep(silence) {
		if a := w.assignment(); a.Runs() && a.Primary.Host == i.host {
			w.count("forced starts")
			return
		}
	}
}

// assignment is what Raft has decided of the guest.
func (w *world) assignment() raftstate.Assignment {
	w.leader.mu.Lock()
	defer w.leader.mu.Unlock()
	a, _ := w.leader.state.Guest(guestName)
	return a
}

func (w *world) create() {
	spec := raftstate.Spec{Hosts: w.names, Kernel: "builtin:ledger", MemoryBytes: ramBytes, CPUs: 1, Mode: w.mode, Disks: []raftstate.DiskSpec{{SizeBytes: diskBytes}}}
	for !w.broken() {
		if v, ok := w.commit(raftstate.Command{Kind: raftstate.Create, Guest: guestName, Spec: &spec, Desired: raftstate.DesiredRunning}, nil); v.Applied {
			return
		} else if ok {
			w.violation("start", "no guest is created: %s", v.Reason)
		}
		w.sleep(silence)
	}
}

// recoveryTimeout is the time within which the guest must be protected when there are no faults.
const recoveryTimeout = 30 * time.Second

// respite waits until the guest is protected. What was scheduled for later continues.
func (w *world) respite() {
	var a raftstate.Assignment
	for end := time.Now().Add(recoveryTimeout); time.Now().Before(end) && !w.broken(); w.sleep(20 * time.Millisecond) {
		a = w.assignment()
		p := w.process(a.Primary)
		if inWantedMode(a) && p != nil && !p.dead() && !p.frozen() && p.m.runs() {
			return
		}
	}
	if w.broken() {
		return
	}
	var s ipc.Status
	if p := w.process(a.Primary); p != nil && p.roles.Engine() != nil {
		p.roles.Engine().Status(&s)
	}
	w.violation("progress", "all is well, and the guest is not protected within %v: %s in term %d, primary %v, replica %v; %d of %d bytes are copied, %q", recoveryTimeout,
		string(a.Mode), uint64(a.Term), a.Primary, a.Replica, s.SyncDone, s.SyncTotal, health.Describe(&s))
}

// rest stops the guest's steps, and compares the peers when all has arrived.
func (w *world) rest() {
	w.resting.Store(true)
	w.sleep(2 * time.Second)
	w.respite()
	w.sleep(500 * time.Millisecond)
	if w.broken() {
		return
	}
	a := w.assignment()
	p, q := w.process(a.Primary), w.process(a.Replica)
	if !inWantedMode(a) || p == nil || q == nil || p.dead() || q.dead() {
		w.violation("progress", "nothing happens, and the guest does not stay protected: %s in term %d", string(a.Mode), uint64(a.Term))
		return
	}
	p.m.lock.Lock()
	now := p.m.now
	p.m.lock.Unlock()
	for _, o := range []*process{p, q} {
		o.m.lock.Lock()
		want := *now
		if a.Mirrored && o == q {
			w.checkFreed(p, q)
			clear(want.ram[:])
		}
		if why := o.m.differs(&want, now.writing); why != "" {
			w.violation("twins", "at rest the guest is at step %d on %v, and on %v %s", now.serial, p, o, why)
		}
		o.m.lock.Unlock()
	}
}

// guest moves every machine that runs.
func (w *world) guest() {
	d := w.dice("guest", 0)
	for {
		select {
		case <-w.over:
			return
		case <-time.After(time.Duration(1+d.n(15)) * time.Millisecond):
		}
		for _, name := range w.names {
			for _, p := range w.hosts[name].living() {
				for range 1 + d.n(3) {
					p.m.step(d, w.resting.Load())
				}
			}
		}
	}
}

// run lives through a schedule.
func (w *world) run(incidents []incident) {
	for _, i := range incidents {
		w.hurts = w.hurts || i.kind == "page"
		w.twoLinks = w.twoLinks || i.kind == "link fails in a copy"
		if i.kind == "mode" {
			w.syncPages = usedPages / 8 // so that a memory copy has a middle
		}
	}
	w.create()
	for _, name := range w.names {
		w.undo.Go(w.hosts[name].run)
	}
	if w.hardware == nil {
		w.undo.Go(w.guest)
	}
	w.respite()
	for _, i := range incidents {
		if w.broken() {
			break
		}
		w.do(i)
	}
	close(w.calm)
	w.sleep(silence)
	w.respite()
	w.rest()
	w.sameStates()
	w.end()
}

// end ends all that goes on.
func (w *world) end() {
	close(w.over)
	w.undo.Wait()
	w.mute.Store(false)
	all := w.all()
	for _, p := range all {
		p.kill(true)
	}
	time.Sleep(5 * time.Minute) // for everybody who waits for something
	for _, p := range all {
		_ = p.m.ram.Close()
	}
	for _, name := range w.names {
		w.hosts[name].disks.Remove()
	}
}
