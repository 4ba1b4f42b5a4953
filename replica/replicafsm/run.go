package replicafsm

import "fmt"

// RunID numbers the runs of a process; 0 is none.
type RunID uint64

// run is what the guest has done here, by itself, since the epoch of the image. It ends with the next epoch.
type run struct {
	id     RunID
	conn   Conn // whose primary has asked for it
	spoke  bool // the primary was told something that it has said, and may have let that out
	failed bool // this host has spoiled its state
}

// beginRun takes the place of the last run once an epoch is committed, and returns the next one if there is to be one.
func (c *Core) beginRun(e Staged) RunID {
	c.img.run = run{}
	if e.Run && c.state == Replica && c.HoldsMemory() && !c.img.lost && !c.img.final {
		c.runs++
		c.img.run, c.running = run{id: c.runs, conn: e.Conn}, c.runs
	}
	return c.img.run.id
}

// goesOn reports whether the run may go on and be heard. That is while an epoch would be acknowledged at once.
func (c *Core) goesOn() bool {
	r := &c.img.run
	return r.id == c.running && !r.failed && !c.img.lost && c.state == Replica && c.in.conn == r.conn && c.heard <= c.a.Term
}

// halt stops a run for good that may not go on, before anything else is done. What it has said still binds.
func (c *Core) halt(before []Action) []Action {
	id := c.running
	if id == 0 || c.goesOn() {
		return before
	}
	c.running = 0
	return append([]Action{Halt{Run: id}}, before...)
}

// spoke decides whether the primary is told what a run has said.
func (c *Core) spoke(e Spoke) []Action {
	if e.Run == 0 || e.Run != c.running {
		return nil
	}
	c.img.run.spoke = true
	return []Action{Say{Conn: c.in.conn, Run: e.Run}}
}

// runFailed notes that a takeover can't go on from a run.
func (c *Core) runFailed(e RunFailed) []Action {
	if e.Run == 0 || e.Run != c.img.run.id {
		return nil
	}
	c.img.run.failed = true
	return c.withdraw()
}

// useless says why the guest can't go on from what this process holds, until the next epoch; "": it can.
func (i *image) useless() string {
	switch {
	case i.noMemory:
		return "it holds the disks and no memory"
	case i.lost:
		return lostPages
	case i.run.spoke && i.run.failed:
		return fmt.Sprintf("its run from epoch %d has been heard and has failed, and the primary is not there to send another epoch", i.acked)
	}
	return ""
}

// withdraw ends a process that has asked for the guest, or has got it, and can't go on with it.
func (c *Core) withdraw() []Action {
	switch why := c.useless(); {
	case why == "":
	case c.state == Promoting:
		return c.end(EndDiscarded, why) // it must not run, even if the promotion is committed
	case c.state == Activating && !c.begun:
		return c.end(EndFailed, why)
	}
	return nil
}

// binding is the run from which a takeover has to go on; 0: the image will do, for nobody has heard more.
func (i *image) binding() RunID {
	if i.run.spoke {
		return i.run.id
	}
	return 0
}

// Running returns the run that has not been told to halt; 0: none.
func (c *Core) Running() RunID { return c.running }
