package replicafsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// State is a state of the replica's state machine.
type State string

const (
	Waiting    State = "waiting"    // no stream
	Syncing    State = "syncing"    // a stream is syncing the image; failover is not allowed
	Replica    State = "replica"    // protected, entitled, acknowledging
	Promoting  State = "promoting"  // promotion proposed; acknowledges nothing
	Activating State = "activating" // assigned as primary, but the guest is not running yet
	Primary    State = "primary"    // the primary's state machine has taken over
	Ended      State = "ended"      // terminal
)

// image describes the copy of the guest in this process's memory.
type image struct {
	touched  bool                // the memory is no longer blank
	from     raftstate.ProcessID // the primary that it came from
	since    raftstate.Term      // the term in which its stream began
	acked    raftstate.Epoch     // the latest acknowledged epoch; 0 if none
	complete bool                // memory, machine state and disks are complete as of that epoch
	noMemory bool                // qualifies complete: only the disks are
	final    bool                // that epoch is the final one of a switchover in the current term
	lost     bool                // some pages are unreadable, and the primary has not resent them yet
	wasLost  bool                // lost, before the current sync began; its primary may rely on the other pages
	run      run                 // the run from epoch acked; zero if none
}

// stream is the one connection from which epochs are accepted.
type stream struct {
	conn Conn
	// term is the term of the stream's Hello. Its epochs may have older terms, because a primary that has gone solo
	// resumes with its unacknowledged epochs. Hello establishes who may send, and the digest chain establishes the
	// order.
	term     raftstate.Term
	welcomed bool
}

// Core is the state machine. The zero value is not usable; see New.
type Core struct {
	guest string
	self  raftstate.ProcessID

	state              State
	a                  raftstate.Assignment // the latest from the local Raft log
	hasAssignment      bool                 // an assignment has been applied
	reportedTerm       raftstate.Term       // the highest term reported by any source
	stalled            bool                 // this process stalled, and no proposal made since has an outcome
	proposedAfterStall bool                 // the pending proposal was made after the stall
	probe              string               // ID of a pending Confirm sent after the stall just to get a verdict, or ""
	begun              bool                 // ColdStart or Activate has been emitted
	firstContact       bool                 // waiting for a live or newly assigned primary to open a stream
	img                image
	in                 stream
	deferred           *Staged            // an epoch held back by Defer
	proposal           *raftstate.Command // the pending Promote or Confirm
	proposalCount      int                // counter for proposal IDs

	impaired    bool               // give the primary a head start, as a mirror does
	cause       raftstate.Cause    // cause of the latest suspicion
	suspicion   string             // why a mirror will propose a promotion after the primary's head start
	quorumProbe *raftstate.Command // its verdict starts the head start; nil if none is pending
	delay       string             // ID of the Delay that ends the head start; "" if none is running
	mayBoot     bool               // the start order allows a restart

	lastRun RunID // the latest run
	running RunID // the run that has not been halted; 0 if none
}

// New returns the state machine of a fresh process: blank memory, no assignment known.
func New(guest string, self raftstate.ProcessID) *Core {
	return &Core{guest: guest, self: self, state: Waiting}
}

// State returns the current state.
func (c *Core) State() State { return c.state }

// Assignment returns the latest assignment from the local Raft log, or false if there is none yet.
func (c *Core) Assignment() (raftstate.Assignment, bool) { return c.a, c.hasAssignment }

// Acked returns the latest acknowledged epoch, and whether the image is complete as of that epoch.
func (c *Core) Acked() (raftstate.Epoch, bool) { return c.img.acked, c.img.complete }

// PendingProposal returns the pending proposal, if there is one.
func (c *Core) PendingProposal() (raftstate.Command, bool) {
	if c.proposal == nil {
		return raftstate.Command{}, false
	}
	return *c.proposal, true
}

// Term returns the highest term known from any source.
func (c *Core) Term() raftstate.Term { return max(c.a.Term, c.reportedTerm) }

// Step processes an event and returns the actions to execute.
func (c *Core) Step(e Event) []Action { return c.halt(c.step(e)) }

func (c *Core) step(e Event) []Action {
	if c.state == Ended {
		switch e := e.(type) {
		case Opened:
			return []Action{Refuse{Conn: e.Conn, Term: c.Term(), Why: "this process is ending"}}
		case Staged:
			return []Action{Drop{Conn: e.Conn, Epoch: e.Epoch}}
		}
		return nil
	}
	switch e := e.(type) {
	case Applied:
		return c.applied(e.Assignment)
	case Answered:
		return c.answered(e)
	case Retry:
		return c.retry()
	case Opened:
		return c.opened(e)
	case Prepared:
		return c.prepared(e)
	case Staged:
		return c.staged(e)
	case Lost:
		return c.lost(e)
	case Silent:
		return c.silent()
	case PagesLost:
		return c.pagesLost()
	case RunOutput:
		return c.runOutput(e)
	case RunFailed:
		return c.runFailed(e)
	case TermReported:
		return c.observeTerm(e.Term)
	case Stalled:
		return c.handleStall()
	case Activated:
		return c.activated()
	case DelayOver:
		return c.delayOver(e)
	case MayBoot:
		return c.allowBoot()
	case Abandon:
		if c.state == Primary || c.state == Activating {
			return []Action{Note{Kind: "not-abandoned", Text: "the guest runs here"}}
		}
		return c.end(EndDone, "abandoned on request")
	case Failed:
		return c.end(EndFailed, e.Err)
	}
	return nil
}

// whyNotEntitled returns the reason why this process may not propose a promotion now, or "" if it may.
func (c *Core) whyNotEntitled() string {
	switch {
	case !c.hasAssignment:
		return "no assignment has been applied here"
	case c.reportedTerm > c.a.Term:
		return fmt.Sprintf("term %d exists, this host's log is at %d", c.reportedTerm, c.a.Term)
	case c.a.Mode != raftstate.Protected || c.a.Replica != c.self:
		return fmt.Sprintf("term %d does not name it as a replica", c.a.Term)
	case !c.img.complete:
		return "the image is not complete"
	case c.img.acked < c.a.Base:
		return fmt.Sprintf("the image is at epoch %d, before the base %d", c.img.acked, c.a.Base)
	case c.a.BaseTerm < c.img.since:
		return fmt.Sprintf("the base is of term %d, the image of a stream from term %d", c.a.BaseTerm, c.img.since)
	}
	return ""
}

// observeTerm handles a term reported by an authenticated source. A higher term blocks acknowledgements, proposals and
// activation until the local Raft log has reached it.
func (c *Core) observeTerm(t raftstate.Term) []Action {
	if t <= c.reportedTerm {
		return nil
	}
	c.reportedTerm = t
	switch {
	case !c.hasAssignment || t <= c.a.Term:
		return nil
	case c.state == Primary:
		return []Action{HigherTerm{Term: t}}
	case c.state == Activating && c.begun:
		return c.end(EndReplaced, fmt.Sprintf("term %d exists", t))
	}
	return nil
}

// detecting reports whether the failure detector is armed.
func (c *Core) detecting() bool { return c.state == Replica || c.state == Syncing && c.in.welcomed }

// handleStall handles a stall of this process that lasted the detection time. Verdicts on earlier proposals prove
// nothing about the time since.
func (c *Core) handleStall() []Action {
	c.stalled, c.proposedAfterStall, c.probe = true, false, ""
	switch {
	case c.detecting():
		// Any verdict on this probe is decided after the stall, and so clears stalled. This process can then start the
		// guest immediately if the primary hands it over.
		q := raftstate.Command{Kind: raftstate.Confirm, Guest: c.guest, Term: c.a.Term, By: c.self, ID: c.newID(), Reason: "was frozen"}
		c.probe = q.ID
		return []Action{Arm{FirstContact: c.firstContact}, Propose{q}}
	case c.state == Activating && !c.begun && c.proposal != nil:
		return c.begin()
	}
	return nil
}

func (c *Core) command(k raftstate.Kind) *raftstate.Command {
	c.proposedAfterStall = true
	return &raftstate.Command{Kind: k, Guest: c.guest, Term: c.a.Term, By: c.self, ID: c.newID()}
}

func (c *Core) newID() string {
	c.proposalCount++
	return fmt.Sprintf("%s/%s/r%d", c.guest, c.self, c.proposalCount)
}

func (c *Core) end(how ExitReason, why string) []Action {
	out := c.dropStream(why)
	c.state, c.proposal = Ended, nil
	return append(out, Disarm{}, End{How: how, Why: why})
}

// dropStream closes the accepted connection and discards its uncommitted epoch.
func (c *Core) dropStream(why string) []Action {
	var out []Action
	if c.deferred != nil {
		out = append(out, Drop{Conn: c.deferred.Conn, Epoch: c.deferred.Epoch})
		c.deferred = nil
	}
	if c.in.conn != 0 {
		out = append(out, Close{Conn: c.in.conn, Why: why, Reset: c.suspicion != ""})
		c.in = stream{}
	}
	return out
}
