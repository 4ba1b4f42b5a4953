package sim

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// aim is what a command that this host proposes is about. Each is proposed once at a time.
type aim struct {
	kind     raftstate.Kind
	by       raftstate.ProcessID // zero: whichever process starts the guest
	term     raftstate.Term
	unmarked bool
}

// follow carries out what the product's cluster/host/supervisor/reconcile has decided about an assignment, as cluster/host/supervisor does.
func (h *host) follow(a *raftstate.Assignment) {
	steps := h.decide(a)
	if steps.Left {
		h.startRequest = nil
	}
	for _, c := range steps.Propose {
		c.ID = h.newID()
		h.report(aim{c.Kind, c.By, c.Term, c.NoMarker}, c, nil)
	}
	h.dismiss(a, steps.Abandon, steps.Stray)
	switch {
	case steps.Blocked != "":
	case steps.Spawn:
		h.spawn(steps.Cold, steps.Resumes)
	case steps.Start != nil:
		h.start(*steps.Start)
	}
	if p := h.process(steps.Primary); p != nil {
		h.meet(p, a)
	}
}

// decide asks the planner. Mutant hosts give it a false view, or deviate from its steps.
func (h *host) decide(a *raftstate.Assignment) reconcile.Steps {
	v := reconcile.View{Host: h.name, Guest: *a, Exists: true, Chosen: true, StartRequest: h.startRequest, Disk: reconcile.Disk{State: h.disk.state, Term: h.disk.term}}
	h.seeImage(&v)
	v.Booter = h.name // with two current disks both hosts race for the start
	h.seePair(&v)
	v.MirrorOverdue = h.mirrorOverdue(a)
	m := h.w.mutant
	if m.staleDisk && a.Desired == raftstate.DesiredRunning {
		v.StartRequest = &reconcile.StartRequest{Loss: "all of it", Operator: "operator", Inconsistent: true}
	}
	if m.trustsStop {
		v.Disk.Term = max(v.Disk.Term, h.unchangedSince())
	}
	if m.disclaimsLiving {
		if steps := reconcile.Decide(v); len(steps.Propose) > 0 {
			return steps
		}
	}
	for _, p := range h.procs {
		v.Processes = append(v.Processes, reconcile.Process{
			ProcessID: p.processID, Ready: true, Cold: p.cold, Resumes: p.resumes, Loaded: p.loaded,
			Pairs: true, UnchangedSince: h.unchangedSince(), Waited: (h.w.now - p.began) * delayScale / 2,
		})
	}
	steps := reconcile.Decide(v)
	if m.vain && a.Mode == raftstate.Protected && a.Primary.Host != h.name && a.IsGone(a.Replica) {
		for _, p := range v.Processes {
			steps.Abandon = append(steps.Abandon, p.ProcessID)
		}
	}
	return steps
}

// start proposes a cold start, and the same one until it is answered.
func (h *host) start(c raftstate.Command) {
	key := aim{kind: raftstate.Start}
	if h.saying[key] || c.Term < h.started {
		return
	}
	if h.startID == "" || h.startFor.By != c.By || h.startFor.Term != c.Term {
		h.startID, h.startFor = h.newID(), c
		h.process(c.By).accepts = c.AcceptLoss != "" && h.disk.state == "inconsistent"
	}
	c = h.startFor
	c.ID = h.startID
	h.report(key, c, func(v *raftstate.Verdict) {
		if v == nil {
			return
		}
		h.startID = ""
		if v.Applied {
			h.started = v.Assignment.Term
		}
	})
}

// dismiss ends unwanted processes: first by command, after a while by force.
func (h *host) dismiss(a *raftstate.Assignment, abandon, stray []raftstate.ProcessID) {
	for _, o := range slices.Backward(h.procs) {

		asked := slices.Contains(abandon, o.processID)
		acts := (o.role() == ipc.RolePrimary || o.role() == ipc.RoleLoser) && !a.Suspended.Writes(o.processID)
		if !asked && !slices.Contains(stray, o.processID) && !(acts && !(a.Runs() && a.Primary == o.processID)) {
			delete(h.unwanted, o.processID)
			continue
		}
		since, known := h.unwanted[o.processID]
		switch {
		case !known:
			h.unwanted[o.processID] = h.w.now
			if asked {
				h.g.checks.abandoned(o)
				o.after(h.w.small(), o.abandon)
			}
		case h.w.now-since > grace:
			h.w.tracef("%s        kills %s, which is not wanted", h.name, short(o.processID))
			o.die(false)
		}
	}
}

// meet sends a primary its peer's address.
func (h *host) meet(p *process, a *raftstate.Assignment) {
	var peer ipc.Peer
	for _, t := range h.remoteProcesses {
		switch {
		case !slices.Contains(a.Spec.Hosts, t.processID.Host):
		case a.Mode == raftstate.Protected && t.processID != a.Replica:
		case a.Mode == raftstate.Solo && t.role != ipc.RoleWaiting && t.role != ipc.RoleReplica:
		case peer.ProcessID.IsZero():
			peer = ipc.Peer{ProcessID: t.processID, Address: t.processID.Host}
		}
	}
	if p.sentPeer.Same(peer) {
		return
	}
	p.sentPeer = peer
	p.after(h.w.small(), func() { p.meet(p.sentPeer) })
}
