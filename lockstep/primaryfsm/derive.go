package primaryfsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// derive computes the desired state from the facts, and emits an action for each difference from the driver's state.
// The order matters: pausing and holding come before proposing. If retry is set, pending proposals are resubmitted.
func (c *Core) derive(retry bool) {
	wanted := c.wanted()
	c.pending = len(wanted) > 0
	c.deriveMemory()
	c.deriveCPU()
	c.deriveGate()
	c.deriveSeal()
	for _, w := range wanted {
		c.propose(w, retry)
	}
	c.deriveMarker()
	c.deriveReads()
	if c.giveUp {
		c.giveUp = false
		c.emit(GiveUp{})
	}
}

func (c *Core) deriveGate() {
	if c.marker < c.since || c.inDoubt() || c.killed != "" {
		c.hold()
		return
	}
	if c.a.Mode == raftstate.Solo && !c.gated() {
		if !c.open {
			c.open = true
			c.emit(Open{})
		}
		return
	}
	c.hold()
	limit := c.acked
	if c.final != 0 && c.powerOff == "" {
		limit = min(limit, c.final-1)
	}
	if limit > c.released {
		c.released = limit
		c.emit(Release{limit})
	}
}

// mayReleaseAgreed reports whether a failover would continue from the replica's run that sent the matching frames. The
// replica discards that run when it receives the next epoch, so no later epoch may have been captured. Anything that
// blocks acknowledged output blocks these frames too.
func (c *Core) mayReleaseAgreed(ev Agreed) bool {
	return c.a.FaultTolerant() && c.stream.state == streamUp && ev.Stream == c.stream.id && !c.Blocked() &&
		ev.Common == c.captured && c.acked == c.captured && c.released == c.captured && c.final == 0 && c.fault == "" && !c.proposed.goSolo
}

// hold closes the gate. All earlier output has already left.
func (c *Core) hold() {
	if c.open {
		c.open = false
		c.released = max(c.released, c.captured)
		c.emit(Hold{})
	}
}

func (c *Core) deriveCPU() {
	want := cpuRun
	finish := Finish{}
	switch {
	case c.fault != "" || c.killed != "" || c.reportedTerm > c.a.Term || c.final != 0:
		want = cpuPause
	case c.powerOff != "" && c.gated() && c.stream.state == streamUp && !c.proposed.goSolo:
		want = cpuFinish
	case c.powerOff != "":
		want = cpuPause
	case c.switching && c.a.Mode == raftstate.Protected && c.stream.state == streamUp && !c.proposed.goSolo && !c.stalled:
		want, finish.Switchover = cpuFinish, true
	}
	if want == c.cpu {
		return
	}
	c.cpu = want
	switch want {
	case cpuRun:
		c.emit(Resume{})
	case cpuPause:
		c.emit(Pause{})
	case cpuFinish:
		c.emit(finish)
	}
}

// deriveSeal requests a checkpoint when a seal is due, so that an idle guest does not delay it.
func (c *Core) deriveSeal() {
	want := c.wantsSeal()
	if want && !c.sealRequested {
		c.emit(EndEpoch{})
	}
	c.sealRequested = want
}

func (c *Core) deriveMarker() {
	if !c.marked() && c.marker < c.a.Term && c.markerRequested < c.a.Term {
		c.markerRequested = c.a.Term
		c.emit(WriteMarker{c.a.Term})
	}
}

// wanted returns the proposals that should be pending now, and records in c.proposed those that can raise the term.
func (c *Core) wanted() []raftstate.Command {
	w := c.wantedBuf[:0]
	if q, ok := c.decision(); ok {
		w = append(w, q)
	}
	if c.stalled || c.termUnconfirmed {
		w = append(w, raftstate.Command{Kind: raftstate.Confirm})
	}
	if !c.marked() && c.marker == c.a.Term {
		w = append(w, raftstate.Command{Kind: raftstate.Mark})
	}
	c.wantedBuf = w
	return w
}

// decision returns the one proposal that can raise the term, if any is due. Once made, it is repeated until the term
// rises, or until it is replaced by another whose commit also ends the term.
func (c *Core) decision() (raftstate.Command, bool) {
	protect := func() (raftstate.Command, bool) {
		return raftstate.Command{Kind: raftstate.Protect, Other: c.proposed.target, Epoch: c.sealed, Mirrored: c.mirror.sealed}, true
	}
	protected := c.a.Mode == raftstate.Protected
	if c.fault != "" {
		if protected {
			return raftstate.Command{Kind: raftstate.Surrender, Reason: c.fault, Cause: c.faultCause}, true
		}
		return protect() // already proposed, or setFault would have ended this primary
	}
	if c.killed != "" {
		return raftstate.Command{Kind: raftstate.Stop, Reason: c.killed}, true
	}
	down := c.stream.state == streamDown && !c.PeerClosed()
	if protected && down || c.proposed.protect && (down || c.proposed.refused) {
		c.proposed.goSolo = true
	}
	finalAcked := c.final != 0 && c.acked >= c.final
	switch {
	case c.proposed.goSolo:
		return raftstate.Command{Kind: raftstate.GoSolo, Reason: c.detail}, true
	case c.powerOff != "" && (!c.gated() || finalAcked):
		if c.inDoubt() || c.marker < c.since {
			return raftstate.Command{}, false // the guest's remaining output must leave first
		}
		stop := raftstate.Command{Kind: raftstate.Stop, Reason: c.powerOff, Cause: c.powerCause, Suspend: c.suspend}
		if protected { // protected output is gated, so the final epoch is acknowledged
			stop.FinalEpoch = c.final
		}
		return stop, true
	case c.proposed.cancel || protected && c.final != 0 && !c.switching && c.powerOff == "":
		c.proposed.cancel = true
		return raftstate.Command{Kind: raftstate.Cancel}, true
	case c.switching && finalAcked:
		c.proposed.switchover = true
		return raftstate.Command{Kind: raftstate.Switchover, Other: c.a.Replica, Epoch: c.final}, true
	case c.proposed.protect:
		return protect()
	case c.sealed != 0 && c.acked >= c.sealed && c.stream.state == streamUp && !c.inDoubt():
		c.proposed.protect, c.proposed.target = true, c.stream.processID
		return protect()
	}
	return c.modeChange()
}

// propose emits q. A proposal that is already pending is resubmitted only if retry is set.
func (c *Core) propose(q raftstate.Command, retry bool) {
	q.Guest, q.Term, q.By = c.guest, c.a.Term, c.self
	doubtSeq := 0
	if q.Kind == raftstate.Confirm {
		doubtSeq = c.doubtSeq
	}
	kept := c.submitted[:0]
	var old *submission
	for i := range c.submitted {
		o := c.submitted[i]
		if o.command.Term < c.a.Term {
			continue // settled by the higher term
		}
		kept = append(kept, o)
		if o.command.Kind == q.Kind && o.command.Epoch == q.Epoch && o.command.Other == q.Other && o.command.Suspend == q.Suspend && o.doubtSeq == doubtSeq {
			old = &kept[len(kept)-1]
		}
	}
	c.submitted = kept
	if old != nil && !retry {
		return
	}
	if old == nil || old.refused {
		// A member that remembers rejecting an ID rejects it forever.
		q.ID = c.newID()
		if old == nil {
			c.submitted = append(c.submitted, submission{})
			old = &c.submitted[len(c.submitted)-1]
		}
		*old = submission{command: q, doubtSeq: doubtSeq}
	}
	c.emit(Propose{old.command})
}

// newID returns a unique proposal ID. It includes the term because a process can be primary several times, each time in
// different terms.
func (c *Core) newID() string {
	c.sequence++
	return fmt.Sprintf("%x-%d-%d", uint64(c.self.Incarnation), c.a.Term, c.sequence)
}
