package primaryfsm

import "github.com/pollux-ha/pollux/cluster/raftstate"

// mirroring is the state of mirror mode, in which the replica holds the disks and no memory.
type mirroring struct {
	wanted            bool
	why               string
	deferred          bool
	switchover        bool            // a switchover was requested and is waiting for the memory copy
	sealed            bool            // the epoch Core.sealed has no memory
	lastWithoutMemory raftstate.Epoch // the latest epoch without complete memory; may be the current one
}

// NeedsMemory reports whether the driver must replicate the guest's memory. If it is false after a Step, the driver
// stops replicating memory, and reports epochs as NoMemory until it has copied all memory again.
func (c *Core) NeedsMemory() bool {
	promised := c.a.FaultTolerant() || c.proposed.memory == raftstate.ProtectMemory || c.sealed != 0 && !c.mirror.sealed
	return promised || !c.mirror.wanted || c.mirror.switchover
}

// Mirrored reports whether the latest assignment protects only the disks.
func (c *Core) Mirrored() bool { return c.a.Mirrored }

// replicatesMemory reports whether the latest captured epoch has complete memory and the next one will too.
func (c *Core) replicatesMemory() bool {
	return c.mirror.lastWithoutMemory == 0 || c.captured > c.mirror.lastWithoutMemory
}

func (c *Core) deriveMemory() {
	stuck := c.mirror.deferred && c.proposed.memory == "" && c.replicatesMemory()
	if c.a.Mode != raftstate.Protected || c.proposed.goSolo || c.stopping() || stuck {
		c.mirror.switchover = false
	}
	if !c.NeedsMemory() {
		c.mirror.lastWithoutMemory = c.captured + 1
	}
}

func (c *Core) stopping() bool { return c.powerOff != "" || c.killed != "" || c.fault != "" }

// modeChange returns the proposal that switches between fault-tolerant and mirror mode, if one is due or pending.
func (c *Core) modeChange() (raftstate.Command, bool) {
	steady := c.a.Mode == raftstate.Protected && c.stream.state == streamUp && c.marked() && !c.inDoubt() && !c.switching && c.final == 0 && !c.stopping()
	switch {
	case c.proposed.memory != "" || !steady || c.mirror.deferred:
	case !c.a.Mirrored && c.mirror.wanted:
		c.proposed.memory = raftstate.DropMemory
	case c.a.Mirrored && c.NeedsMemory() && c.acked > c.mirror.lastWithoutMemory:
		c.proposed.memory, c.proposed.memoryFrom = raftstate.ProtectMemory, c.acked
	}
	q := raftstate.Command{Kind: c.proposed.memory, Epoch: c.proposed.memoryFrom}
	if q.Kind == raftstate.DropMemory {
		q.Reason = c.mirror.why
	}
	return q, q.Kind != ""
}

// requestSwitchover starts a switchover. A mirrored guest is made fault tolerant first.
func (c *Core) requestSwitchover() {
	switch why := c.refuseSwitchover(); {
	case why != "":
		c.emit(Refuse{why})
	case c.a.Mirrored || c.proposed.memory == raftstate.DropMemory:
		c.mirror.switchover = true
	default:
		c.switching = true
	}
}
