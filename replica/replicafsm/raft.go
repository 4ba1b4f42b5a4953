package replicafsm

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// applied handles an assignment from the local Raft log.
func (c *Core) applied(a raftstate.Assignment) []Action {
	if a.Guest != c.guest || c.hasAssignment && a.Term < c.a.Term {
		return nil // the daemon is replaying its log
	}
	raised := !c.hasAssignment || a.Term > c.a.Term
	// The epoch distinguishes this process's own promotion from a Surrender or Switchover, which may have been
	// committed long ago.
	promoted := c.proposal != nil && c.proposedAfterStall && a.Mode == raftstate.Solo && a.Primary == c.self && a.Base == c.proposal.Epoch && a.Base > c.a.Base
	newDelay := a.Spec.RestartDelay() != c.a.Spec.RestartDelay()
	c.a, c.hasAssignment = a, true
	c.reportedTerm = max(c.reportedTerm, a.Term)

	var out []Action
	if promoted {
		c.stalled = false
	}
	if raised {
		c.img.final = false
		c.clearSuspicion()
		if c.proposal != nil && c.proposal.Term < a.Term {
			c.proposal = nil // the higher term settles it either way
		}
	}
	if h := a.CurrentDisk.Host; h != "" && h != c.self.Host && a.Primary.Host != c.self.Host {
		out = append(out, Outdated{Term: a.CurrentDisk.Term})
	}
	switch {
	case c.blocksStart():
		return append(out, c.end(EndDiscarded, fmt.Sprintf("the primary of term %d is gone, and only this process's end lets its host report that its disk has no marker", a.Term))...)
	case a.Mode == raftstate.Stopped:
		return append(out, c.appliedStopped()...)
	case a.Primary == c.self:
		return append(out, c.appliedPrimary()...)
	case c.suspicion != "" && newDelay:
		return append(out, c.suspect(c.cause, c.suspicion)...)
	case a.Mode == raftstate.Protected && a.Replica == c.self:
		return append(out, c.appliedReplica(raised)...)
	}
	return append(out, c.appliedOther(raised)...)
}

// blocksStart reports whether no process is left to run the guest and a cold start is waiting for a Disclaim of this
// process, which was named primary but was replaced before it ran. Its host can disclaim it only after it has exited.
func (c *Core) blocksStart() bool {
	return c.a.Mode == raftstate.Solo && c.a.Primary != c.self && c.a.IsGone(c.a.Primary) &&
		slices.ContainsFunc(c.a.Unproven, func(u raftstate.Claim) bool { return u.ProcessID == c.self })
}

func (c *Core) appliedStopped() []Action {
	switch {
	case c.a.Suspended.Writes(c.self) && (c.begun || c.HoldsMemory() && !c.img.lost):
		out := c.end(EndDone, fmt.Sprintf("the guest is suspended in term %d", c.a.Term))
		return slices.Insert(out, len(out)-1, Action(Save{Term: c.a.Term})) // after closing the stream, before End
	case c.state == Primary || c.state == Activating:
		return c.end(EndDone, fmt.Sprintf("the guest is stopped in term %d", c.a.Term))
	case c.img.touched:
		return c.end(EndDiscarded, fmt.Sprintf("the guest is stopped in term %d, its image is of no use any more", c.a.Term))
	}
	return nil
}

// appliedPrimary handles an assignment that names this process as primary.
func (c *Core) appliedPrimary() []Action {
	switch c.state {
	case Primary:
		return nil
	case Activating:
		if c.begun || c.proposal != nil {
			return c.retry()
		}
		return c.begin()
	}
	if !c.img.touched {
		if c.a.Mode != raftstate.Solo && !c.a.StartsMirrored() {
			return c.end(EndFailed, fmt.Sprintf("term %d gives it a protected guest of which it holds nothing", c.a.Term))
		}
		return c.begin()
	}
	// After Promote, Surrender or Switchover, this process must hold the state that the entry names. An earlier stream
	// loss or rejected proposal does not matter, because the image is still there.
	switch {
	case c.a.BaseTerm == 0 || c.a.StartsMirrored():
		// Start boots from the disks, in a process with blank memory. An image from before it is stale.
		return c.end(EndDiscarded, fmt.Sprintf("term %d starts the guest from its disks, this process holds an image", c.a.Term))
	case !c.img.complete:
		return c.end(EndDiscarded, fmt.Sprintf("term %d gives it the guest, its image is incomplete", c.a.Term))
	case c.whyUnusable() != "":
		return c.end(EndFailed, fmt.Sprintf("term %d gives it the guest: %s", c.a.Term, c.whyUnusable()))
	case c.img.acked < c.a.Base:
		return c.end(EndFailed, fmt.Sprintf("term %d gives it the guest as of epoch %d, its image is at %d", c.a.Term, c.a.Base, c.img.acked))
	}
	out := c.dropStream(fmt.Sprintf("took over in term %d", c.a.Term))
	out = append(out, Disarm{})
	c.state, c.proposal = Activating, nil
	return append(out, c.begin()...)
}

// begin starts the guest that Raft has assigned to this process. After a stall it proposes Confirm first.
func (c *Core) begin() []Action {
	c.state = Activating
	if c.reportedTerm > c.a.Term {
		return []Action{Note{Kind: "not-begun", Text: fmt.Sprintf("term %d exists, this host's log is at %d", c.reportedTerm, c.a.Term)}}
	}
	if c.AwaitsBoot() {
		return nil
	}
	if c.stalled {
		c.proposal = c.command(raftstate.Confirm)
		c.proposal.Reason = "was frozen before it could begin"
		return []Action{Propose{*c.proposal}, RetryLater{}, Note{Kind: "confirmation-asked", Text: c.proposal.Reason}}
	}
	c.begun = true
	if !c.img.touched {
		return []Action{ColdStart{Assignment: c.a}}
	}
	return []Action{Activate{Assignment: c.a, From: c.img.acked, Run: c.img.bindingRun(), Restart: c.a.Restarts()}}
}

// appliedReplica handles a protected assignment that names this process as replica.
func (c *Core) appliedReplica(raised bool) []Action {
	switch c.state {
	case Activating:
		return c.end(EndReplaced, fmt.Sprintf("term %d makes %v the primary before this one ran", c.a.Term, c.a.Primary))
	case Primary:
		// After a switchover, this process's paused VM is the image, as of the final epoch.
		c.state = Replica
		c.img = image{touched: true, from: c.a.Primary, since: c.a.BaseTerm, acked: c.a.Base, complete: true}
		c.begun, c.firstContact = false, true
		return []Action{BecomeReplica{Assignment: c.a, Base: c.a.Base}, Arm{FirstContact: true}}
	}
	var out []Action
	if c.a.StartsMirrored() && !c.img.touched {
		// The disks are the image, and equal those from which the primary starts.
		c.state, c.firstContact, raised = Replica, true, false
		c.img = image{touched: true, from: c.a.Primary, since: c.a.BaseTerm, acked: c.a.Base, complete: true, noMemory: true}
		out = []Action{BecomeReplica{Assignment: c.a, Base: c.a.Base}, Arm{FirstContact: true}}
	}
	if c.state == Replica && c.firstContact && (c.a.Mirrored || c.suspicion != "") && c.a.IsGone(c.a.Primary) {
		c.firstContact = false
		if c.suspicion != "" {
			return c.suspect(c.cause, c.suspicion)
		}
		return append(out, c.suspect(raftstate.CauseNoStream, "the primary has exited")...)
	}
	if !raised {
		return out
	}
	if reason := c.whyNotEntitled(); reason != "" {
		return []Action{Note{Kind: "replica-not-entitled", Text: reason}}
	}
	was := c.state
	c.state = Replica
	if c.in.welcomed {
		out = []Action{Arm{}}
		if was == Syncing || was == Waiting {
			out = append(out, Note{Kind: "replica-entitled", Text: fmt.Sprintf("term %d, base %d", c.a.Term, c.a.Base)})
		}
		return append(out, c.processDeferred()...)
	}
	return c.suspect(raftstate.CauseNoStream, "the stream had ended before the entry was applied")
}

// appliedOther handles an assignment that gives this process no role.
func (c *Core) appliedOther(raised bool) []Action {
	if !raised {
		return nil
	}
	switch c.state {
	case Primary, Activating:
		return c.end(EndReplaced, fmt.Sprintf("term %d gives the guest to %v", c.a.Term, c.a.Primary))
	}
	// Streams of older terms are closed, but the image is kept. If its primary continues and has retained all later
	// epochs, a stream can resume after the image's epoch.
	out := c.dropStream(fmt.Sprintf("term %d", c.a.Term))
	if c.state != Waiting {
		out = append(out, Note{Kind: "no-right", Text: fmt.Sprintf("term %d, mode %s, primary %v", c.a.Term, c.a.Mode, c.a.Primary)})
	}
	c.state, c.firstContact = Waiting, false
	if c.img.from != c.a.Primary {
		c.img = image{touched: c.img.touched}
	}
	return append(out, Disarm{})
}

// answered handles the outcome of a proposal. Only a rejection carries new information: an applied command arrives
// through the local Raft log.
func (c *Core) answered(e Answered) []Action {
	var out []Action
	// If this process runs the guest, a new term in which it remains primary must not stop it. The primary's state
	// machine has proposed that term, or is about to learn of it from the local log.
	runs := c.state == Primary || c.state == Activating && c.begun
	if v := e.Verdict.Assignment; !e.Unknown && !(runs && v.Runs() && v.Primary == c.self) {
		out = c.observeTerm(v.Term)
		if c.state == Ended {
			return out
		}
	}
	out = append(out, c.beginHeadStart(e)...)
	if c.probe != "" && e.ID == c.probe && !e.Unknown {
		c.stalled, c.probe = false, ""
	}
	if c.proposal == nil || e.ID != c.proposal.ID {
		return out
	}
	if !e.Unknown && c.proposedAfterStall {
		c.stalled = false
	}
	switch {
	case e.Unknown:
		return append(out, RetryLater{})
	case c.proposal.Kind == raftstate.Confirm && e.Verdict.Applied:
		c.proposal = nil
		return append(out, c.begin()...)
	case e.Verdict.Applied, c.reportedTerm > c.a.Term:
		return out // the local log will deliver the assignment
	}
	// Rejected under an unchanged assignment. A rejection does not decide who may run the guest.
	out = append(out, Note{Kind: string(c.proposal.Kind) + "-refused", Text: e.Verdict.Reason})
	if c.proposal.Kind == raftstate.Confirm {
		return append(out, RetryLater{})
	}
	c.proposal = nil
	c.state = Replica
	if c.in.welcomed {
		return append(append(out, Arm{}), c.processDeferred()...)
	}
	return append(out, RetryLater{})
}

// retry resubmits all pending proposals.
func (c *Core) retry() []Action {
	var out []Action
	if c.proposal != nil && c.reportedTerm <= c.a.Term {
		out = append(out, Propose{*c.proposal})
	}
	if c.quorumProbe != nil {
		out = append(out, Propose{*c.quorumProbe})
	}
	if c.state == Replica && !c.in.welcomed && !c.firstContact {
		return append(out, c.suspect(raftstate.CauseNoStream, "there is no stream")...)
	}
	if len(out) > 0 {
		out = append(out, RetryLater{})
	}
	return out
}

func (c *Core) activated() []Action {
	if c.state == Activating {
		c.state = Primary
	}
	return nil
}
