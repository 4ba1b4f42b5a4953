package replicafsm

import "github.com/pollux-ha/pollux/cluster/raftstate"

// suspect handles the loss of the primary's stream. Every path to Promote begins here.
//
// If only the link has failed, both sides propose to Raft and the first one wins. For a mirrored guest, a win by the
// replica would cause a needless reboot; the same is true after a stall. A mirror therefore closes the stream, which
// the primary notices, and gives the primary a head start of the guest's restart delay to go solo. The delay starts
// when Raft has answered a probe, because the primary can't use it without a quorum. Safety does not depend on the
// delay.
//
// An impaired replica also waits, but only for one commit: it may have caused the loss itself, and would be the worse
// host.
func (c *Core) suspect(cause raftstate.Cause, why string) []Action {
	c.clearSuspicion()
	c.cause = cause
	if !c.a.Mirrored && !c.impaired || c.a.IsGone(c.a.Primary) {
		return c.promote(why)
	}
	c.firstContact, c.suspicion = true, why
	c.quorumProbe = &raftstate.Command{Kind: raftstate.Confirm, Guest: c.guest, Term: c.a.Term, By: c.self, ID: c.newID(), Reason: "has lost its stream"}
	return append(c.dropStream(why), Disarm{}, Propose{*c.quorumProbe}, RetryLater{})
}

// SetImpaired sets whether this host or its link has recently stalled or been slow. It affects subsequent events.
func (c *Core) SetImpaired(impaired bool) { c.impaired = impaired }

// beginHeadStart starts the primary's head start once quorumProbe is answered. The verdict, a rejection, is irrelevant.
func (c *Core) beginHeadStart(e Answered) []Action {
	if c.quorumProbe == nil || e.ID != c.quorumProbe.ID || e.Unknown {
		return nil
	}
	c.quorumProbe, c.delay = nil, e.ID
	if !c.a.Mirrored {
		return []Action{Delay{ID: c.delay}}
	}
	return []Action{Delay{ID: c.delay, AtLeast: c.a.Spec.RestartDelay()}}
}

func (c *Core) clearSuspicion() {
	if c.suspicion != "" {
		c.firstContact, c.suspicion, c.quorumProbe, c.delay = false, "", nil, ""
	}
}

// Suspicion returns the reason why a mirror is waiting to restart the guest, or "" if it is not.
func (c *Core) Suspicion() string {
	if c.state != Replica || !c.a.Mirrored {
		return ""
	}
	return c.suspicion
}

// delayOver proposes a promotion once the primary's head start has expired.
func (c *Core) delayOver(e DelayOver) []Action {
	if c.delay == "" || e.ID != c.delay {
		return nil
	}
	why := c.suspicion
	c.clearSuspicion()
	return c.promote(why)
}

// whyUnusable returns the reason why this process can't take over until the next epoch, or "" if it can. A restart needs no
// memory.
func (c *Core) whyUnusable() string {
	i := c.img
	if c.a.Mirrored || c.a.Primary == c.self && c.a.Restarts() {
		i.lost, i.noMemory = false, false
	}
	return i.whyUnusable()
}

// AwaitsBoot reports whether a restart is waiting for MayBoot.
func (c *Core) AwaitsBoot() bool {
	return c.state == Activating && !c.begun && c.a.Restarts() && len(c.a.Spec.StartAfter) > 0 && !c.mayBoot
}

func (c *Core) allowBoot() []Action {
	if !c.AwaitsBoot() {
		return nil
	}
	c.mayBoot = true
	return c.begin()
}

// HoldsMemory reports whether the image's memory is complete as of the latest acknowledged epoch.
func (c *Core) HoldsMemory() bool { return c.img.complete && !c.img.noMemory }
