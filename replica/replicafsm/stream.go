package replicafsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// opened decides whether a stream is accepted.
func (c *Core) opened(e Opened) []Action {
	var out []Action
	refuse := func(format string, a ...any) []Action {
		r := Refuse{Conn: e.Conn, Why: fmt.Sprintf(format, a...)}
		if t := c.Term(); t > e.Term {
			r.Term = t
		}
		return append(out, r)
	}
	if e.Host == e.Primary.Host {
		out = c.observeTerm(e.Term)
	}
	switch {
	case !c.hasAssignment:
		return refuse("no assignment has been applied here yet: try again")
	case e.Host != e.Primary.Host:
		return refuse("the certificate names %q, the stream %v", e.Host, e.Primary)
	case e.Term < c.Term():
		return refuse("term %d is over", e.Term)
	case e.Term > c.a.Term:
		return refuse("term %d has not been applied here yet: try again", e.Term)
	case e.Primary != c.a.Primary:
		return refuse("the primary of term %d is %v", c.a.Term, c.a.Primary)
	case e.Replica != c.self:
		return refuse("this is %v", c.self)
	case c.a.Mode == raftstate.Stopped:
		return refuse("the guest is stopped in term %d", c.a.Term)
	case c.state == Promoting:
		return refuse("a promotion has been asked for and is not settled yet: try again")
	case c.state != Waiting && c.state != Syncing && c.state != Replica:
		return refuse("this process is %s", c.state)
	}
	if e.Resume {
		if !c.img.touched || c.img.from != e.Primary || c.img.acked == 0 {
			r := Refuse{Conn: e.Conn, Why: "there is no image of this primary to continue from", Blank: true}
			return append(out, r)
		}
		out = c.dropStream("replaced by a newer stream of the same primary")
		c.in = stream{conn: e.Conn, term: e.Term}
		return append(out, c.welcome()...)
	}
	switch {
	case c.a.Mode == raftstate.Protected:
		return refuse("protected: only a stream that continues after epoch %d is accepted", c.img.acked)
	case c.a.CurrentDisk.Host == c.self.Host:
		return refuse("this host's disk is the current one until the primary has marked its own: try again")
	}
	out = c.dropStream("replaced by a newer stream of the same primary")
	c.state = Waiting
	c.img = image{touched: true, from: e.Primary, since: e.Term, wasLost: c.img.lost || c.img.wasLost}
	c.in = stream{conn: e.Conn, term: e.Term}
	return append(out, Disarm{}, Prepare{Conn: e.Conn})
}

func (c *Core) prepared(e Prepared) []Action {
	if e.Conn != c.in.conn || c.in.welcomed {
		return nil
	}
	if e.Err != "" {
		out := []Action{Refuse{Conn: e.Conn, Why: e.Err}, Note{Kind: "replica-not-ready", Text: e.Err}}
		c.in = stream{}
		return out
	}
	return c.welcome()
}

// welcome accepts the stream c.in.
func (c *Core) welcome() []Action {
	c.clearSuspicion()
	c.in.welcomed, c.firstContact = true, false
	if c.state == Waiting {
		c.state = Syncing
	}
	return []Action{Welcome{Conn: c.in.conn, Last: c.img.acked, Lost: c.img.lost || c.img.wasLost}, Arm{}}
}

// staged decides whether to commit, defer or drop a fully received and verified epoch.
func (c *Core) staged(e Staged) []Action {
	drop := Drop{Conn: e.Conn, Epoch: e.Epoch}
	if e.Conn != c.in.conn || !c.in.welcomed || c.deferred != nil {
		return []Action{drop}
	}
	violation := func(format string, a ...any) []Action {
		why := fmt.Sprintf(format, a...)
		out := []Action{drop, Note{Kind: "stream-violation", Text: why}, Close{Conn: e.Conn, Why: why}}
		return append(out, c.lost(Lost{Conn: e.Conn, Why: why, Alive: true})...)
	}
	switch {
	case c.img.acked != 0 && e.Epoch != c.img.acked+1:
		return violation("epoch %d after epoch %d", e.Epoch, c.img.acked)
	case e.Epoch == 0:
		return violation("an epoch numbered 0")
	case e.Syncing && c.img.complete:
		return violation("epoch %d is incomplete, epoch %d was whole", e.Epoch, c.img.acked)
	}
	out := c.observeTerm(e.Term)
	switch {
	case c.state == Promoting, c.state == Activating:
		// Acknowledge nothing until the promotion is settled.
	case c.reportedTerm > c.a.Term:
		// A higher term was reported. Wait for its assignment in the local log.
	case c.img.final:
		// After a final epoch the guest may run only in a higher term, which the local log has not applied yet.
	case c.state == Syncing, c.state == Replica:
		return append(out, c.commit(e)...)
	default:
		return append(out, drop)
	}
	c.deferred = &e
	return append(out, Defer{Conn: e.Conn, Epoch: e.Epoch})
}

func (c *Core) commit(e Staged) []Action {
	// A final epoch of an older term, delivered by a resumed stream, is no longer final.
	c.img.acked, c.img.complete, c.img.final = e.Epoch, !e.Syncing, e.Final && e.Term == c.a.Term
	c.img.lost, c.img.wasLost, c.img.noMemory = e.Lost, false, e.NoMemory
	run := c.beginRun(e)
	if e.Lost {
		return []Action{CommitUnacked{Conn: e.Conn, Epoch: e.Epoch}}
	}
	return []Action{Ack{Conn: e.Conn, Epoch: e.Epoch, Run: run}}
}

// pagesLost records that the guest can't run from the image until the damaged pages are resent.
func (c *Core) pagesLost() []Action {
	if !c.img.touched || c.state == Primary || c.img.lost {
		return nil
	}
	c.img.lost = true
	if c.deferred != nil {
		c.deferred.Lost = true
	}
	return c.endIfUnusable()
}

const lostPagesReason = "pages of its memory are damaged, and the primary is not there to send them again"

// processDeferred processes the deferred epoch, once the proposal is settled and the stream is still up.
func (c *Core) processDeferred() []Action {
	if c.deferred == nil {
		return nil
	}
	e := *c.deferred
	c.deferred = nil
	return c.staged(e)
}

// lost handles the end of a connection.
func (c *Core) lost(e Lost) []Action {
	if e.Conn == 0 || e.Conn != c.in.conn {
		return nil
	}
	var out []Action
	if c.deferred != nil {
		out = append(out, Drop{Conn: c.deferred.Conn, Epoch: c.deferred.Epoch})
		c.deferred = nil
	}
	c.in = stream{}
	switch c.state {
	case Syncing:
		c.state = Waiting
		return append(out, Disarm{}, Note{Kind: "stream-lost", Text: e.Why})
	case Replica:
		if e.Alive {
			// Give the primary time to open a new stream or go solo before proposing a promotion.
			c.firstContact = true
			return append(out, Arm{FirstContact: true}, Note{Kind: "stream-lost", Text: e.Why})
		}
		return append(out, c.suspect(raftstate.CauseStreamEnded, "the stream ended: "+e.Why)...)
	}
	return out
}

// silent handles a timeout of the failure detector.
func (c *Core) silent() []Action {
	switch c.state {
	case Syncing:
		out := c.dropStream("silence")
		c.state = Waiting
		return append(out, Disarm{}, Note{Kind: "stream-lost", Text: "silence"})
	case Replica:
		if c.suspicion != "" {
			return nil
		}
		if c.firstContact {
			c.firstContact = false
			return c.suspect(raftstate.CauseNoStream, "the primary did not open a stream")
		}
		return c.suspect(raftstate.CauseNoStream, "silence on the stream")
	}
	return nil
}

// promote proposes a promotion. From then on nothing is acknowledged.
func (c *Core) promote(why string) []Action {
	if reason := c.whyUnusable(); reason != "" {
		return c.end(EndDiscarded, why+"; "+reason)
	}
	if reason := c.whyNotEntitled(); reason != "" {
		return []Action{Note{Kind: "promotion-not-asked", Text: why + "; " + reason}, RetryLater{}}
	}
	c.state = Promoting
	c.proposal = c.command(raftstate.Promote)
	c.proposal.Epoch, c.proposal.Reason, c.proposal.Cause = c.img.acked, why, c.cause
	return []Action{Disarm{}, Propose{*c.proposal}, RetryLater{}, Note{Kind: "promotion-asked", Text: why}}
}
