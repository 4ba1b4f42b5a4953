package supervisor

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Handover is a request to shut a guest down and restart it on its mirror.
type Handover struct {
	From raftstate.ProcessID
	To   raftstate.ProcessID
	Why  string
	// Fault is the cause of an evacuation, or "" for a planned move.
	Fault raftstate.Cause
	// Fit checks the mirror's host once the guest is off. If it returns false, the guest starts again as after any
	// other stop.
	Fit func() bool
}

// HandOver begins a handover. It lasts as long as the process From runs the guest.
func (k *Supervisor) HandOver(h Handover) {
	k.handover.Store(&h)
	k.Wake()
}

// HandsOver reports whether the guest in process p is shutting down for a handover.
func (k *Supervisor) HandsOver(p raftstate.ProcessID) bool {
	h := k.handover.Load()
	return h != nil && h.From == p
}

// restartsAfterStop is like HandsOver, but also covers a handover that the previous daemon began. Its guest must not
// stay off.
func (k *Supervisor) restartsAfterStop(by raftstate.ProcessID) bool {
	if p := k.Process(by); p != nil {
		if _, s, _ := p.LastReport(); s.Fact(ipc.FactRestart) != nil {
			return true
		}
	}
	return k.HandsOver(by)
}

// surrender returns the command that replaces a Stop in a handover, and whether it applies. A process proposes a Stop
// only after the mirror has acknowledged its last write, unless the guest was forced off. The term ensures that the
// replica is still a mirror, and boots the guest.
func (h *Handover) surrender(stop raftstate.Command, a raftstate.Assignment) (raftstate.Command, bool) {
	if stop.Kind != raftstate.Stop || stop.Suspend || stop.By != h.From || stop.Term != a.Term {
		return stop, false
	}
	c := raftstate.Command{Kind: raftstate.Surrender, ID: stop.ID + "-h", Guest: stop.Guest, Term: stop.Term, By: stop.By, Reason: h.Why, Planned: true}
	if h.Fault != "" {
		c = incident.AsEvacuation(c, h.Fault, h.Why)
	}
	return c, a.Mirrored && a.Replica == h.To && a.Desired == raftstate.DesiredRunning && h.Fit()
}

// evacuationValidity is how long after MarkEvacuation a switchover counts as that evacuation.
const evacuationValidity = time.Minute

// evacuation is the reason for a requested switchover, which the process does not know.
type evacuation struct {
	primaryTerm raftstate.Term
	cause       raftstate.Cause
	why         string
	at          time.Time
}

// MarkEvacuation records the reason for the switchover that is about to be requested, so that all members learn that it
// was not planned.
func (k *Supervisor) MarkEvacuation(a *raftstate.Assignment, cause raftstate.Cause, why string) {
	k.evacuation.Store(&evacuation{a.PrimaryTerm, cause, why, time.Now()})
}

// submit proposes a command, preceded by the handover that replaces it, if any. The Stop is then rejected, which gives
// its process the new term.
func (k *Supervisor) submit(ctx context.Context, c raftstate.Command) (raftstate.Verdict, error) {
	node := k.host.node.Load()
	propose := func(c raftstate.Command) (raftstate.Verdict, error) {
		if node.CheckLevel(6) != nil { // until level 6
			c.Cause, c.Evacuation = "", false
		}
		return node.Propose(ctx, c)
	}
	if e := k.evacuation.Load(); e != nil && c.Kind == raftstate.Switchover && time.Since(e.at) < evacuationValidity {
		if a, _ := k.host.guest(k.Guest); a.PrimaryTerm == e.primaryTerm {
			c = incident.AsEvacuation(c, e.cause, e.why)
		}
	}
	if h := k.handover.Load(); h != nil {
		a, _ := k.host.guest(k.Guest)
		if instead, ok := h.surrender(c, a); ok {
			instead.Planned = node.CheckLevel(5) == nil
			if v, err := propose(instead); err != nil {
				return v, err
			}
		}
	}
	return propose(c)
}
