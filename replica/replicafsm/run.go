package replicafsm

import "fmt"

// RunID numbers the lockstep runs of a process; 0 means none.
type RunID uint64

// run is the replica's own execution of the guest since the image's epoch, in lockstep mode. The next epoch ends it.
type run struct {
	id       RunID
	conn     Conn // the connection on which the primary requested it
	reported bool // some of its output was reported to the primary, which may have released it
	failed   bool // a local fault has corrupted its state
}

// beginRun discards the previous run when an epoch is committed. It returns the ID of the next run, or 0 if none
// starts.
func (c *Core) beginRun(e Staged) RunID {
	c.img.run = run{}
	if e.Run && c.state == Replica && c.HoldsMemory() && !c.img.lost && !c.img.final {
		c.lastRun++
		c.img.run, c.running = run{id: c.lastRun, conn: e.Conn}, c.lastRun
	}
	return c.img.run.id
}

// mayContinue reports whether the run may continue and report its output, which is the case while an epoch would be
// acknowledged immediately.
func (c *Core) mayContinue() bool {
	r := &c.img.run
	return r.id == c.running && !r.failed && !c.img.lost && c.state == Replica && c.in.conn == r.conn && c.reportedTerm <= c.a.Term
}

// halt prepends a Halt to the actions if the run may not continue. Output that it has already reported remains binding.
func (c *Core) halt(actions []Action) []Action {
	id := c.running
	if id == 0 || c.mayContinue() {
		return actions
	}
	c.running = 0
	return append([]Action{Halt{Run: id}}, actions...)
}

// runOutput decides whether a run's output is reported to the primary.
func (c *Core) runOutput(e RunOutput) []Action {
	if e.Run == 0 || e.Run != c.running {
		return nil
	}
	c.img.run.reported = true
	return []Action{ReportOutput{Conn: c.in.conn, Run: e.Run}}
}

// runFailed records that a failover can't continue from the run.
func (c *Core) runFailed(e RunFailed) []Action {
	if e.Run == 0 || e.Run != c.img.run.id {
		return nil
	}
	c.img.run.failed = true
	return c.endIfUnusable()
}

// whyUnusable returns the reason why the guest can't continue from this image until the next epoch, or "" if it can.
func (i *image) whyUnusable() string {
	switch {
	case i.noMemory:
		return "it holds the disks and no memory"
	case i.lost:
		return lostPagesReason
	case i.run.reported && i.run.failed:
		return fmt.Sprintf("its run from epoch %d has reported output and has failed, and the primary is not there to send another epoch", i.acked)
	}
	return ""
}

// endIfUnusable ends the process if it has proposed or won a promotion but can't run the guest from its image.
func (c *Core) endIfUnusable() []Action {
	switch why := c.whyUnusable(); {
	case why == "":
	case c.state == Promoting:
		return c.end(EndDiscarded, why) // it must not run, even if the promotion is committed
	case c.state == Activating && !c.begun:
		return c.end(EndFailed, why)
	}
	return nil
}

// bindingRun returns the run from which a failover must continue, or 0 if the image suffices because no later output was
// reported.
func (i *image) bindingRun() RunID {
	if i.run.reported {
		return i.run.id
	}
	return 0
}

// Running returns the run that has not been halted, or 0.
func (c *Core) Running() RunID { return c.running }
