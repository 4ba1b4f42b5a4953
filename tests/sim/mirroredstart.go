package sim

import (
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// seePair tells the planner which two hosts start a guest whose disks are equal. Hosts that can't reach each other
// both try to start it alone.
func (h *host) seePair(v *reconcile.View) {
	a, o := &v.Guest, h.other()
	if !h.w.staged() || a.Desired != raftstate.DesiredRunning || !a.WantsSecondDisk() || a.CleanStop.Term == 0 || !o.works() || !h.w.linkUp(h.node, o.node) {
		return
	}
	source := a.CurrentDisk.Host
	if a.Suspended.Active() {
		source = a.ResumeHost(func(string) bool { return true })
	}
	v.Booter, v.Pair.Source, v.Pair.Target = source, source, o.name
	if source != h.name {
		v.Pair.Target = h.name
	}
	for _, p := range h.remoteProcesses {
		if p.role == ipc.RoleWaiting && p.processID != a.Primary && p.processID != a.CleanStop.Replica && !a.Suspended.Writes(p.processID) {
			v.Pair.Remote.ProcessID, v.Pair.RemoteUnchangedSince = p.processID, p.unchangedSince
		}
	}
}

// unchangedSince models ipc.Status.UnchangedSince.
func (h *host) unchangedSince() raftstate.Term {
	switch {
	case h.disk.state != "current":
		return 0
	case h.w.mutant.trustsStop && h.seen >= 0 && h.newest().CurrentDisk.Host == h.name:
		return max(h.disk.term, h.newest().CleanStop.Term)
	}
	return h.disk.term
}

// becomeMirror models the function of that name in dataplane/roles.
func (s *side) becomeMirror(a raftstate.Assignment, done func()) {
	s.image = image{epoch: a.Base, state: s.p.host.disk.holds, memory: freedMemory}
	s.p.after(s.w.diskDelay(), done)
}

// mirroredStart checks that the two disks of a Start with a mirror are equal.
func (c *checks) mirroredStart(a *raftstate.Assignment) {
	c.w.Stats.MirroredStarts++
	primary, mirror := &c.w.processes[a.Primary].host.disk, &c.w.processes[a.Replica].host.disk
	if c.held[a.Replica] = mirror.durable; primary.durable != mirror.durable {
		c.w.fail(checkStale, "the guest starts from event %d, and its mirror holds event %d", primary.durable.number(), mirror.durable.number())
	}
}
