package sim

import (
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// forceStart acts as an operator who gives up one host, switches it off, declares it off, and has the other one start
// the guest from whatever its disk holds: the Start of cluster/guests with an accepted loss.
func (t *activeFault) forceStart() bool {
	g := t.guest()
	h := g.hosts[t.rng.IntN(2)]
	if !h.on || !h.works() {
		return false
	}
	away := t.outage()
	if o := h.other(); o.on {
		t.off(o.node, away)
	}
	if t.one(4) {
		h.events.broken = true
		t.w.after(t.upTo(300*time.Millisecond), func() { h.events.broken = false })
	}
	h.force(t.one(2))
	return true
}

// force handles the operator's request as the daemon does: it is logged first, or not done; then the powered-off host
// and the desired state are committed; and only when this host's log has caught up is its supervisor notified. The
// other host is off.
func (h *host) force(inconsistent bool) {
	if !h.events.log(line{kind: lineOperator, guest: h.g}) && !h.w.mutant.unlogged {
		return
	}
	h.w.tracef("%s        the operator accepts a loss: guest %s is to start here", h.name, h.g.name)
	life := h.life
	var commands []raftstate.Command
	a := h.newest()
	for _, p := range []raftstate.ProcessID{a.Primary, a.Replica} {
		if a.Runs() && !p.IsZero() && !a.IsGone(p) && p.Host != h.name {
			commands = append(commands, raftstate.Command{Kind: raftstate.Disclaim, Guest: a.Guest, Term: a.Term, By: p, Operator: "operator", ID: h.newID()})
		}
	}
	commands = append(commands, raftstate.Command{Kind: raftstate.SetDesired, Guest: a.Guest, Desired: raftstate.DesiredRunning, Operator: "operator", ID: h.newID()})
	var next func()
	next = func() {
		c := commands[0]
		h.w.raft.propose(h.node, c, func(v *raftstate.Verdict) {
			if h.life != life || v == nil || !v.Applied {
				return // the operator gets an error
			}
			if commands = commands[1:]; len(commands) > 0 {
				next()
				return
			}
			h.given(life, len(h.g.history)-1, inconsistent)
		})
	}
	next()
}

// given waits until this host's log has reached where the cluster was when the request was committed.
func (h *host) given(life, at int, inconsistent bool) {
	switch {
	case h.life != life:
	case h.seen < at:
		h.w.after(pollInterval/10, func() { h.given(life, at, inconsistent) })
	default:
		if t := h.g.truth(); t.Term == h.newest().Term || !t.Runs() {
			h.g.forced = true // of this the operator can know
		}
		h.startRequest = &reconcile.StartRequest{Loss: "all of it", Operator: "operator", Inconsistent: inconsistent}
		h.supervise()
	}
}

// startStopped has guests started that were stopped.
func (w *World) startStopped() {
	for _, g := range w.guests {
		if a := g.truth(); a.Mode == raftstate.Stopped && a.Desired == raftstate.DesiredStopped {
			w.ids++
			w.raft.propose(w.nodes[0], raftstate.Command{Kind: raftstate.SetDesired, Guest: g.name, Desired: raftstate.DesiredRunning, ID: "again-" + strconv.Itoa(w.ids)}, func(*raftstate.Verdict) {})
		}
	}
}

// operators do what people do about a guest that nothing else brings back. One that was stopped is started; where a whole copy is left whose host
// knows of no better one, they have it started. It must be the only way: who waits for a host does not call.
func (w *World) operators() {
	w.startStopped()
	for _, g := range w.guests {
		a := g.truth()
		if a.Runs() && !(a.IsGone(a.Primary) && (a.Mode == raftstate.Solo || a.IsGone(a.Replica))) {
			continue
		}
		if a.Desired != raftstate.DesiredRunning || g.hosts[0].startRequest != nil || g.hosts[1].startRequest != nil {
			continue
		}
		// The Raft state knows the newest copy. The operator must choose only if that one is inconsistent, or never
		// existed.
		for _, h := range g.hosts {
			current := a.CurrentDisk.Host == h.name && len(a.Unproven) == 0
			if current && h.works() && (h.disk.state == "inconsistent" || h.disk.state == "outdated" || h.disk.term < a.CurrentDisk.Term) {
				h.force(true)
				break
			}
		}
	}
}
