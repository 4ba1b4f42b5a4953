package sim

import (
	"math/rand/v2"
	"time"

	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// faultKind is something that may go wrong.
type faultKind struct {
	name        string
	do          func(*activeFault) bool // false: there was nothing that could have
	weight      int                     // how often among others; 0 counts as 1
	rare        int                     // in one of so many schedules; 0: in each
	isOperation bool                    // it is people's will, and no fault
}

// faultKinds are all of them. Their order is part of what a seed means.
var faultKinds = []faultKind{
	{name: "link-cut", do: (*activeFault).cutBoth},
	{name: "link-cut-one-way", do: (*activeFault).cutOne},
	{name: "link-swizzled", do: (*activeFault).swizzle},
	{name: "connections-reset", do: (*activeFault).reset},
	{name: "messages-slow", do: (*activeFault).slow},
	{name: "process-frozen", do: (*activeFault).freeze},
	{name: "host-frozen", do: (*activeFault).freezeHost},
	{name: "process-killed", do: (*activeFault).kill},
	{name: "daemon-killed", do: (*activeFault).daemon},
	{name: "raft-cut", do: (*activeFault).raftAway},
	{name: "raft-cut-one-way", do: (*activeFault).raftOneWay},
	{name: "majority-lost", do: (*activeFault).noMajority},
	{name: "log-lost", do: (*activeFault).logLost},
	{name: "switchover", do: (*activeFault).switchover, weight: 2, isOperation: true},
	{name: "switchover-expired", do: (*activeFault).wrongTime, isOperation: true},
	{name: "memory-fault", do: (*activeFault).fault},
	{name: "page-damaged", do: (*activeFault).damagePage, weight: 2},
	{name: "page-rotten", do: (*activeFault).rotPage},
	{name: "power-loss", do: (*activeFault).powerLoss},
	{name: "power-loss-staggered", do: (*activeFault).staggered},
	{name: "false-alarm", do: (*activeFault).falseAlarm},
	{name: "clock-jump", do: (*activeFault).clockJump},
	{name: "disk-fails", do: (*activeFault).diskFails},
	{name: "event-log-fails", do: (*activeFault).logFails},
	{name: "start-forced", do: (*activeFault).forceStart, rare: 2, weight: 2},
	{name: "stream-moves", do: (*activeFault).move},
	{name: "replica-slow", do: (*activeFault).shed},
	{name: "power-off", do: (*activeFault).powerOff, rare: 3, isOperation: true},
	{name: "guest-killed", do: (*activeFault).killGuest, rare: 25, isOperation: true},
	{name: "host-leaves", do: (*activeFault).hostLeaves, rare: 3, isOperation: true},
	{name: "suspend", do: (*activeFault).suspend, rare: 5, isOperation: true},
	{name: "mode-change", do: (*activeFault).changeMode, isOperation: true},
	{name: "primary-isolated", do: (*activeFault).isolate},
	{name: "respite", do: (*activeFault).respite, isOperation: true},
}

// respite is the last of them: it parts rounds of faults, and is not drawn.
var respite = len(faultKinds) - 1

// These two come only in schedules with mirror mode.
var modeChange, isolation = respite - 2, respite - 1

// activeFault is a fault as it happens, with its own random choices.
type activeFault struct {
	w   *World
	rng *rand.Rand
}

// strike lets a fault happen.
func (w *World) strike(f Fault) {
	t := &activeFault{w: w, rng: rand.New(rand.NewPCG(f.seed, 9))}
	if w.tracing {
		w.tracef("         ! fault %d: %s", f.N, f.Kind())
	}
	w.hostile = true
	w.Stats.reach(w)
	if k := &faultKinds[f.kind]; k.do(t) {
		w.Stats.Faults[f.kind]++
		w.Stats.Faulty = w.Stats.Faulty || !k.isOperation
	}
}

// respite ends all faults for a while, mostly long enough for the guests to be protected again.
func (t *activeFault) respite() bool {
	t.w.heal()
	t.w.after(200*time.Millisecond, func() {
		if !t.w.hostile {
			t.w.operators()
		}
	})
	return true
}

// heal ends all of it.
func (w *World) heal() {
	w.tracef("         --- all is well from here on")
	w.hostile, w.slow = false, 0
	w.raft.without = 0
	for _, g := range w.guests {
		g.allHosts()
	}
	for i, n := range w.nodes {
		n.powerOn()
		n.mute, n.deaf = false, false
		n.events.broken = false
		for _, h := range n.hosts {
			h.disk.broken = false
			for _, p := range h.procs {
				p.frozenUntil = min(p.frozenUntil, w.now)
			}
		}
		w.healLink(i)
	}
}

func (t *activeFault) one(in int) bool { return t.rng.IntN(in) == 0 }

func (t *activeFault) upTo(d time.Duration) time.Duration {
	return time.Duration(t.rng.Int64N(int64(d) + 1))
}

func (t *activeFault) node() *node { return t.w.nodes[t.rng.IntN(2)] }

func (t *activeFault) guest() *guest { return t.w.guests[t.rng.IntN(len(t.w.guests))] }

func (t *activeFault) process() *process {
	h := t.guest().hosts[t.rng.IntN(2)]
	if len(h.procs) == 0 {
		h = h.other()
	}
	if len(h.procs) == 0 {
		return nil
	}
	return h.procs[t.rng.IntN(len(h.procs))]
}

// primary is the process that Raft calls the primary, if it lives and awake it is.
func (t *activeFault) primary() *process {
	p := t.w.processes[t.guest().truth().Primary]
	if p == nil || !p.alive || p.frozen() || p.engine == nil || p.ending {
		return nil
	}
	return p
}

func (t *activeFault) cutBoth() bool {
	d := t.upTo(1500 * time.Millisecond)
	t.w.tracef("         the link is cut for %v", d)
	t.w.cutLink(0, d)
	t.w.cutLink(1, d)
	return true
}

func (t *activeFault) cutOne() bool {
	i, d := t.rng.IntN(2), t.upTo(1500*time.Millisecond)
	t.w.tracef("         the way from %s is cut for %v", t.w.nodes[i].name, d)
	t.w.cutLink(i, d)
	return true
}

// swizzle cuts a selection of all paths, one after the other, and restores them in a different order.
func (t *activeFault) swizzle() bool {
	for i, n := range t.w.nodes {
		for way := range 3 {
			if t.one(2) {
				continue
			}
			after, d := t.upTo(200*time.Millisecond), t.upTo(1200*time.Millisecond)
			t.w.after(after, func() {
				if !t.w.hostile {
					return
				}
				switch way {
				case 0:
					t.w.tracef("         the way from %s is cut for %v", n.name, d)
					t.w.cutLink(i, d)
				case 1:
					t.away(n, d, true, false)
				case 2:
					t.away(n, d, false, true)
				}
			})
		}
	}
	return true
}

func (t *activeFault) reset() bool {
	t.w.tracef("         connections are reset")
	any := false
	for _, c := range t.w.conns {
		if !c.ends[0].closed {
			c.reset()
			any = true
		}
	}
	return any
}

func (t *activeFault) slow() bool {
	t.w.slow = 1 + t.rng.IntN(60)
	t.w.tracef("         messages take up to %d ms", t.w.slow)
	return true
}

func (t *activeFault) freeze() bool {
	p := t.process()
	if p != nil {
		p.freeze(t.upTo(800 * time.Millisecond))
	}
	return p != nil
}

// freezeHost stops a whole machine, its daemon and its Raft included.
func (t *activeFault) freezeHost() bool {
	n, d := t.node(), t.upTo(800*time.Millisecond)
	for _, h := range n.hosts {
		for _, p := range h.procs {
			p.freeze(d)
		}
	}
	t.away(n, d, true, true)
	return true
}

func (t *activeFault) kill() bool {
	p := t.process()
	if p != nil {
		p.die(false)
	}
	return p != nil
}

func (t *activeFault) daemon() bool {
	n := t.node()
	if !n.on || !n.daemonUp {
		return false
	}
	t.w.tracef("%s        daemon dies", n.name)
	n.restartDaemon(t.upTo(600 * time.Millisecond))
	return true
}

func (t *activeFault) raftAway() bool {
	t.away(t.node(), t.upTo(1200*time.Millisecond), true, true)
	return true
}

func (t *activeFault) raftOneWay() bool {
	mute := t.one(2)
	t.away(t.node(), t.upTo(1200*time.Millisecond), mute, !mute)
	return true
}

func (t *activeFault) away(n *node, d time.Duration, mute, deaf bool) {
	switch {
	case mute && deaf:
		t.w.tracef("%s        is cut off from Raft for %v", n.name, d)
	case mute:
		t.w.tracef("%s        can propose nothing for %v", n.name, d)
	default:
		t.w.tracef("%s        receives nothing from Raft for %v", n.name, d)
	}
	n.mute, n.deaf = n.mute || mute, n.deaf || deaf
	t.w.after(d, func() {
		if mute {
			n.mute = false
		}
		if deaf {
			n.deaf = false
		}
	})
}

func (t *activeFault) noMajority() bool {
	d := t.upTo(1500 * time.Millisecond)
	t.w.tracef("raft     has no majority for %v", d)
	t.w.raft.without = max(t.w.raft.without, t.w.now+d)
	return true
}

// logLost is a voter that comes back without its log.
func (t *activeFault) logLost() bool {
	n := t.node()
	if !n.on || !n.daemonUp {
		return false
	}
	t.w.tracef("%s        daemon dies, and its Raft log is lost", n.name)
	n.loseLog(t.upTo(600 * time.Millisecond))
	return true
}

func (t *activeFault) switchover() bool {
	p := t.primary()
	if p != nil {
		p.trace("is asked to switch over")
		p.engine.requestSwitchover()
	}
	return p != nil
}

// wrongTime gives up a switchover early.
func (t *activeFault) wrongTime() bool {
	p := t.primary()
	if p == nil {
		return false
	}
	if p.engine.switchedAt == 0 {
		p.trace("is asked to switch over, and will not wait for long")
		p.engine.requestSwitchover()
	}
	if p.engine.switchedAt != 0 {
		p.engine.switchedAt -= switchoverLimit - t.upTo(30*time.Millisecond)
	}
	return true
}

func (t *activeFault) fault() bool {
	p := t.primary()
	if p != nil {
		p.trace("has a fault")
		p.engine.fault("memory")
	}
	return p != nil
}

func (t *activeFault) powerLoss() bool {
	n := t.node()
	if !n.on {
		return false
	}
	t.off(n, t.outage())
	return true
}

func (t *activeFault) off(n *node, away time.Duration) {
	t.w.tracef("%s        loses power", n.name)
	n.powerLoss(away)
}

// outage is how long a host is without power.
func (t *activeFault) outage() time.Duration {
	if t.one(4) {
		return 300*time.Millisecond + t.upTo(2*time.Second)
	}
	return 50*time.Millisecond + t.upTo(600*time.Millisecond)
}

// staggered takes the power from both hosts, one after the other, and gives it back in any order.
func (t *activeFault) staggered() bool {
	n := t.node()
	if !n.on {
		return false
	}
	t.off(n, t.outage())
	after, away := t.upTo(500*time.Millisecond), t.outage()
	t.w.after(after, func() {
		if o := n.other(); o.on && t.w.hostile {
			t.off(o, away)
		}
	})
	return true
}

// falseAlarm is a detector that is wrong.
func (t *activeFault) falseAlarm() bool {
	p := t.process()
	if p == nil || p.frozen() || p.ending {
		return false
	}
	p.trace("calls the other one silent, wrongly")
	if e := p.engine; e != nil && e.stream != nil && e.stream.up {
		e.stream.why = "wrongly silent"
		e.stream.lose()
		e.unlock()
		return true
	}
	p.side.step(replicafsm.Silent{})
	return true
}

// clockJump moves a machine's clock on, as a machine does that was suspended for a while, or one that corrects itself.
func (t *activeFault) clockJump() bool {
	n, d := t.node(), t.upTo(500*time.Millisecond)
	t.w.tracef("%s        clock jumps by %v", n.name, d)
	for _, h := range n.hosts {
		for _, p := range h.procs {
			p.standStill()
		}
	}
	n.base += d
	return true
}

// diskFails has every write to a guest's disk fail for a while: EIO, or no space.
func (t *activeFault) diskFails() bool {
	h := t.guest().hosts[t.rng.IntN(2)]
	d := t.upTo(1500 * time.Millisecond)
	t.w.tracef("%s        disk of guest %s can't be written for %v", h.name, h.g.name, d)
	h.disk.broken = true
	t.w.after(d, func() { h.disk.broken = false })
	return true
}

func (t *activeFault) logFails() bool {
	n, d := t.node(), t.upTo(1500*time.Millisecond)
	t.w.tracef("%s        event log can't be written for %v", n.name, d)
	n.events.broken = true
	t.w.after(d, func() { n.events.broken = false })
	return true
}

// move has a stream go on over another link between the hosts. What is under way on its own one arrives, is lost, or ends
// with a broken connection that the replica takes for what it is, or not.
func (t *activeFault) move() bool {
	p := t.primary()
	if p == nil || p.engine.stream == nil || !p.engine.stream.up || p.engine.stream.resync != nil {
		return false
	}
	s := p.engine.stream
	p.trace("moves its stream to another link")
	s.move()
	switch there := s.end.other(); t.rng.IntN(4) {
	case 0:
		there.queue = nil
	case 1:
		s.end.c.reset()
	case 2:
		for _, x := range there.p.side.sessions {
			if x.end == there {
				x.lost("broken, and the primary speaks elsewhere", true)
				break
			}
		}
	}
	return true
}

// shed has a guest go on without a replica that can't keep up.
func (t *activeFault) shed() bool {
	p := t.primary()
	if p == nil || !p.engine.core.Steady() {
		return false
	}
	p.trace("has waited for its replica for too long")
	p.engine.shed("the replica can't keep up")
	return true
}

func (t *activeFault) powerOff() bool {
	p := t.primary()
	if p == nil {
		return false
	}
	p.powerOff()
	if t.one(3) { // often between the Stop and the primary's last flush
		t.w.after(t.upTo(8*time.Millisecond), func() {
			if t.w.hostile && p.host.on {
				t.off(p.host.node, t.outage())
			}
		})
	}
	t.w.after(t.upTo(time.Second), t.w.startStopped) // while the faults go on
	return true
}

func (t *activeFault) killGuest() bool {
	p := t.primary()
	if p != nil {
		p.trace("the operator stops the guest")
		p.engine.kill()
	}
	return p != nil
}
