package replicafsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// State is where the replica's side is.
type State string

const (
	Waiting    State = "waiting"    // no stream
	Syncing    State = "syncing"    // a stream fills the image, nobody may take over
	Replica    State = "replica"    // protected, entitled, acknowledging
	Promoting  State = "promoting"  // has asked, acknowledges nothing
	Activating State = "activating" // Raft has given it the guest, which does not run yet
	Primary    State = "primary"    // handed over to the primary's side
	Ended      State = "ended"      // does nothing any more
)

// image is what is known of the copy of the guest in this process's memory.
type image struct {
	touched  bool            // the memory is no longer blank
	from     raftstate.Party // the primary that it came from
	since    raftstate.Term  // the term in which its stream began
	acked    raftstate.Epoch // the newest acknowledged epoch, 0 none
	complete bool            // that epoch was whole: memory, state and disk
	noMemory bool            // but for the memory and the state
	final    bool            // that epoch was the last one of a switchover, under the present term
	lost     bool            // pages of the memory can't be read, and the primary has not sent them again yet
	run      run             // from the epoch acked; zero: none
}

// stream is the one connection from which epochs are taken.
type stream struct {
	conn Conn
	// term is that of the stream's Hello. Epochs on it may be older: a primary that has gone solo resumes with those
	// that were not acknowledged before. Hello settles who may send, and the chain of digests settles the order.
	term     raftstate.Term
	welcomed bool
}

// Core is the state machine. The zero value is not usable; see New.
type Core struct {
	guest string
	self  raftstate.Party

	state  State
	a      raftstate.Assignment // newest from the own log
	have   bool                 // an assignment has been applied
	heard  raftstate.Term       // the highest term that anybody spoke of
	frozen bool                 // this process has stood still, and no question put since has an outcome
	fresh  bool                 // ask was put after the standstill
	probe  string               // ID of a Confirm that was put after the standstill only to get an answer; empty: none is open
	begun  bool                 // ColdStart or Activate has gone out
	first  bool                 // the primary is alive, or has just become the primary, and has to open a stream
	img    image
	in     stream
	kept   *Staged            // an epoch that is held back
	ask    *raftstate.Command // Promote or Confirm without an outcome
	asks   int                // numbers the IDs

	impaired    bool               // the primary gets a head start, as that of a mirror does
	cause       raftstate.Cause    // of the latest suspicion
	suspicion   string             // why a mirror will ask for the guest when the primary's head start is over
	quorumProbe *raftstate.Command // whose answer begins that head start; nil: none is open
	delay       string             // ID of the Delay that ends it; empty: none is running
	mayBoot     bool               // the start order allows a restart

	runs    RunID // the newest
	running RunID // that has not been told to halt; 0: none
}

// New returns the state machine of a fresh process: blank memory, no assignment known.
func New(guest string, self raftstate.Party) *Core {
	return &Core{guest: guest, self: self, state: Waiting}
}

// State returns where it is.
func (c *Core) State() State { return c.state }

// Assignment returns the newest assignment from the own log; false: none yet.
func (c *Core) Assignment() (raftstate.Assignment, bool) { return c.a, c.have }

// Acked returns the newest acknowledged epoch, and whether the image is complete with it.
func (c *Core) Acked() (raftstate.Epoch, bool) { return c.img.acked, c.img.complete }

// Asking reports the open question to Raft, if there is one.
func (c *Core) Asking() (raftstate.Command, bool) {
	if c.ask == nil {
		return raftstate.Command{}, false
	}
	return *c.ask, true
}

// Term is the highest term known here, from whatever source.
func (c *Core) Term() raftstate.Term { return max(c.a.Term, c.heard) }

// Step takes one event and returns what to do about it.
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
	case Again:
		return c.again()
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
	case Spoke:
		return c.spoke(e)
	case RunFailed:
		return c.runFailed(e)
	case HeardTerm:
		return c.hear(e.Term)
	case Gap:
		return c.gap()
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

// entitled says why this process may not promote now; empty: it may ask.
func (c *Core) entitled() string {
	switch {
	case !c.have:
		return "no assignment has been applied here"
	case c.heard > c.a.Term:
		return fmt.Sprintf("term %d exists, this host's log is at %d", c.heard, c.a.Term)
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

// hear takes an authenticated word of a term. A higher one stops: nothing is acknowledged, asked or
// begun until the own log has brought it.
func (c *Core) hear(t raftstate.Term) []Action {
	if t <= c.heard {
		return nil
	}
	c.heard = t
	switch {
	case !c.have || t <= c.a.Term:
		return nil
	case c.state == Primary:
		return []Action{Heard{Term: t}}
	case c.state == Activating && c.begun:
		return c.end(EndReplaced, fmt.Sprintf("term %d exists", t))
	}
	return nil
}

// detecting says that the silence detector is armed.
func (c *Core) detecting() bool { return c.state == Replica || c.state == Syncing && c.in.welcomed }

// gap notes that this process has not run for the detection time. Answers to earlier questions say nothing of the time
// since.
func (c *Core) gap() []Action {
	c.frozen, c.fresh, c.probe = true, false, ""
	switch {
	case c.detecting():
		// Any answer was decided after the standstill, and settles the doubt. With it this process can begin at once
		// when a primary hands the guest over.
		q := raftstate.Command{Kind: raftstate.Confirm, Guest: c.guest, Term: c.a.Term, By: c.self, ID: c.newID(), Reason: "was frozen"}
		c.probe = q.ID
		return []Action{Arm{FirstContact: c.first}, Propose{q}}
	case c.state == Activating && !c.begun && c.ask != nil:
		return c.begin()
	}
	return nil
}

func (c *Core) command(k raftstate.Kind) *raftstate.Command {
	c.fresh = true
	return &raftstate.Command{Kind: k, Guest: c.guest, Term: c.a.Term, By: c.self, ID: c.newID()}
}

func (c *Core) newID() string {
	c.asks++
	return fmt.Sprintf("%s/%s/r%d", c.guest, c.self, c.asks)
}

func (c *Core) end(how Ending, why string) []Action {
	out := c.dropStream(why)
	c.state, c.ask = Ended, nil
	return append(out, Disarm{}, End{How: how, Why: why})
}

// dropStream closes the accepted connection and forgets what it had not committed.
func (c *Core) dropStream(why string) []Action {
	var out []Action
	if c.kept != nil {
		out = append(out, Drop{Conn: c.kept.Conn, Epoch: c.kept.Epoch})
		c.kept = nil
	}
	if c.in.conn != 0 {
		out = append(out, Close{Conn: c.in.conn, Why: why, Reset: c.suspicion != ""})
		c.in = stream{}
	}
	return out
}
