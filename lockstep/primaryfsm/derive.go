package primaryfsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// derive computes the desired state from the facts, and emits an action for each difference from the driver's state.
// The order matters: pausing and holding come before proposing. If retry is set, pending proposals are resubmitted.
func (c *Core) derive(again bool) {
	wanted := c.wanted()
	c.asking = len(wanted) > 0
	c.deriveMemory()
	c.deriveCPU()
	c.deriveGate()
	c.deriveSeal()
	for _, w := range wanted {
		c.ask(w, again)
	}
	c.deriveMarker()
	c.deriveReads()
	if c.giveUp {
		c.giveUp = false
		c.act(GiveUp{})
	}
}

func (c *Core) deriveGate() {
	if c.marker < c.since || c.doubtful() || c.killed != "" {
		c.hold()
		return
	}
	if c.a.Mode == raftstate.Solo && !c.gated() {
		if !c.open {
			c.open = true
			c.act(Open{})
		}
		return
	}
	c.hold()
	limit := c.acked
	if c.final != 0 && c.power == "" {
		limit = min(limit, c.final-1)
	}
	if limit > c.released {
		c.released = limit
		c.act(Release{limit})
	}
}

// binds reports whether a failover would continue from the replica's run that sent the matching frames. The replica
// discards that run when it receives the next epoch, so no later epoch may have been captured. Anything that blocks
// acknowledged output blocks these frames too.
func (c *Core) binds(ev Agreed) bool {
	return c.a.FaultTolerant() && c.stream.state == streamUp && ev.Stream == c.stream.id && !c.Blocked() &&
		ev.Common == c.captured && c.acked == c.captured && c.released == c.captured && c.final == 0 && c.fault == "" && !c.asked.goSolo
}

// hold closes the gate. All earlier output has already left.
func (c *Core) hold() {
	if c.open {
		c.open = false
		c.released = max(c.released, c.captured)
		c.act(Hold{})
	}
}

func (c *Core) deriveCPU() {
	want := cpuRun
	finish := Finish{}
	switch {
	case c.fault != "" || c.killed != "" || c.heard > c.a.Term || c.final != 0:
		want = cpuPause
	case c.power != "" && c.gated() && c.stream.state == streamUp && !c.asked.goSolo:
		want = cpuFinish
	case c.power != "":
		want = cpuPause
	case c.switching && c.a.Mode == raftstate.Protected && c.stream.state == streamUp && !c.asked.goSolo && !c.gap:
		want, finish.Switchover = cpuFinish, true
	}
	if want == c.cpu {
		return
	}
	c.cpu = want
	switch want {
	case cpuRun:
		c.act(Resume{})
	case cpuPause:
		c.act(Pause{})
	case cpuFinish:
		c.act(finish)
	}
}

// deriveSeal requests a checkpoint when a seal is due, so that an idle guest does not delay it.
func (c *Core) deriveSeal() {
	want := c.wantsSeal()
	if want && !c.hurried {
		c.act(EndEpoch{})
	}
	c.hurried = want
}

func (c *Core) deriveMarker() {
	if !c.marked() && c.marker < c.a.Term && c.markerAsked < c.a.Term {
		c.markerAsked = c.a.Term
		c.act(WriteMarker{c.a.Term})
	}
}

// wanted returns the proposals that should be pending now, and records in c.proposed those that can raise the term.
func (c *Core) wanted() []raftstate.Command {
	w := c.wants[:0]
	if q, ok := c.decision(); ok {
		w = append(w, q)
	}
	if c.gap || c.word {
		w = append(w, raftstate.Command{Kind: raftstate.Confirm})
	}
	if !c.marked() && c.marker == c.a.Term {
		w = append(w, raftstate.Command{Kind: raftstate.Mark})
	}
	c.wants = w
	return w
}

// decision returns the one proposal that can raise the term, if any is due. Once made, it is repeated until the term
// rises, or until it is replaced by another whose commit also ends the term.
func (c *Core) decision() (raftstate.Command, bool) {
	protect := func() (raftstate.Command, bool) {
		return raftstate.Command{Kind: raftstate.Protect, Other: c.asked.target, Epoch: c.sealed, Mirrored: c.mirror.sealed}, true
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
	down := c.stream.state == streamDown && !c.Parting()
	if protected && down || c.asked.protect && (down || c.asked.refused) {
		c.asked.goSolo = true
	}
	finalAcked := c.final != 0 && c.acked >= c.final
	switch {
	case c.asked.goSolo:
		return raftstate.Command{Kind: raftstate.GoSolo, Reason: c.detail}, true
	case c.power != "" && (!c.gated() || finalAcked):
		if c.doubtful() || c.marker < c.since {
			return raftstate.Command{}, false // the guest's remaining output must leave first
		}
		stop := raftstate.Command{Kind: raftstate.Stop, Reason: c.power, Cause: c.powerCause, Suspend: c.suspend}
		if protected && !c.suspend { // protected output is gated, so the final epoch is acknowledged
			stop.FinalEpoch = c.final
		}
		return stop, true
	case c.asked.cancel || protected && c.final != 0 && !c.switching && c.power == "":
		c.asked.cancel = true
		return raftstate.Command{Kind: raftstate.Cancel}, true
	case c.switching && finalAcked:
		c.asked.switchover = true
		return raftstate.Command{Kind: raftstate.Switchover, Other: c.a.Replica, Epoch: c.final}, true
	case c.asked.protect:
		return protect()
	case c.sealed != 0 && c.acked >= c.sealed && c.stream.state == streamUp && !c.doubtful():
		c.asked.protect, c.asked.target = true, c.stream.processID
		return protect()
	}
	return c.modeChange()
}

// propose emits q. A proposal that is already pending is resubmitted only if retry is set.
func (c *Core) ask(q raftstate.Command, again bool) {
	q.Guest, q.Term, q.By = c.guest, c.a.Term, c.self
	doubt := 0
	if q.Kind == raftstate.Confirm {
		doubt = c.doubt
	}
	kept := c.questions[:0]
	var old *question
	for i := range c.questions {
		o := c.questions[i]
		if o.command.Term < c.a.Term {
			continue // settled by the higher term
		}
		kept = append(kept, o)
		if o.command.Kind == q.Kind && o.command.Epoch == q.Epoch && o.command.Other == q.Other && o.command.Suspend == q.Suspend && o.doubt == doubt {
			old = &kept[len(kept)-1]
		}
	}
	c.questions = kept
	if old != nil && !again {
		return
	}
	if old == nil || old.refused {
		// A member that remembers rejecting an ID rejects it forever.
		q.ID = c.newID()
		if old == nil {
			c.questions = append(c.questions, question{})
			old = &c.questions[len(c.questions)-1]
		}
		*old = question{command: q, doubt: doubt}
	}
	c.act(Propose{old.command})
}

// newID returns a unique proposal ID. It includes the term because a process can be primary several times, each time in
// different terms.
func (c *Core) newID() string {
	c.sequence++
	return fmt.Sprintf("%x-%d-%d", uint64(c.self.Incarnation), c.a.Term, c.sequence)
}
