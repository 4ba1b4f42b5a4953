package primaryfsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Term is the term of the newest assignment that was applied.
func (c *Core) Term() raftstate.Term { return c.a.Term }

// Tenure is the term in which this process became the primary.
func (c *Core) Tenure() raftstate.Term { return c.since }

// Assignment is the newest that was applied.
func (c *Core) Assignment() raftstate.Assignment { return c.a }

// Over reports that this process is not the primary any more.
func (c *Core) Over() bool { return c.over }

// Captured and Acked are the newest epochs of either kind.
func (c *Core) Captured() raftstate.Epoch { return c.captured }

// Acked is the newest epoch that the stream's replica has acknowledged.
func (c *Core) Acked() raftstate.Epoch { return c.acked }

// Gated reports that output waits for acknowledgements, so that an epoch's end is worth asking for.
func (c *Core) Gated() bool { return c.begun && !c.over && c.gated() }

// Asking reports that a question is open: Retry is due from time to time.
func (c *Core) Asking() bool { return c.begun && !c.over && c.asking }

// Mode names what the primary is doing, in the words of ipc.Status.
func (c *Core) Mode() string {
	switch {
	case !c.begun || c.over:
		return "stopped"
	case c.asked.goSolo || c.doubtful() || c.fault != "" || c.killed != "" || c.power != "":
		return "deciding"
	case c.switching || c.final != 0:
		return "switching"
	case c.a.Mode == raftstate.Protected && c.stream.state == streamDown:
		return "deciding"
	case c.a.Mirrored:
		return ipc.ModeMirrored
	case c.a.Mode == raftstate.Protected:
		return "protected"
	case c.stream.state == streamUp:
		return "syncing"
	}
	return "solo"
}

// GoingSolo reports that the primary has proposed to go on without its replica, and the term has not risen yet.
func (c *Core) GoingSolo() bool { return c.asked.goSolo }

// Switching reports that a switchover was ordered and not given up, whatever else is awaited meanwhile.
func (c *Core) Switching() bool { return c.begun && !c.over && c.switching }

// HandsOver reports that Raft was asked to exchange the roles. The twin ends the stream when it begins to run the guest.
func (c *Core) HandsOver() bool { return c.asked.switchover && c.switching }

// Parting reports that the twin of a switchover has ended the stream, as it does when it begins to run the guest. Raft's word of that is
// awaited; if none has come by the next Retry, the stream counts as lost.
func (c *Core) Parting() bool { return c.asked.parted && c.HandsOver() }

// Detail is the cause of the last decision, which goes into the question to Raft. What people are told is made of Facts: a cause may be over.
func (c *Core) Detail() string { return c.detail }

// Facts are what keeps the guest from being protected now, as far as the core decides about it.
func (c *Core) Facts() (all []ipc.Fact) {
	if !c.begun {
		return nil
	}
	if c.over {
		return []ipc.Fact{{Kind: ipc.FactEnded, Text: c.detail}}
	}
	if c.fault != "" {
		all = append(all, ipc.Fact{Kind: ipc.FactFault, Text: c.fault})
	}
	if c.lostPage != "" {
		all = append(all, ipc.Fact{Kind: ipc.FactPageLost, Text: c.lostPage})
	}
	switch {
	case c.heard > c.a.Term:
		all = append(all, ipc.Fact{Kind: ipc.FactDoubt, Text: fmt.Sprintf("a peer reports term %d", c.heard)})
	case c.gap:
		all = append(all, ipc.Fact{Kind: ipc.FactDoubt, Text: "this process was stalled for the detection time"})
	}
	if c.mirror.switchover {
		all = append(all, ipc.Fact{Kind: ipc.FactSwitchover, Host: c.a.Replica.Host})
	}
	if c.asked.goSolo {
		f := ipc.Fact{Kind: ipc.FactLeaving, Host: c.entitled().Host}
		if c.shed || c.asked.refused { // otherwise it is the stream that is lost, of which the driver tells
			f.Text = c.detail
		}
		all = append(all, f)
	}
	return all
}

// Blocked reports that nothing may leave at all for now, not even what was released or has been
// acknowledged: a doubt is open, the disk marker is not durable, or the guest is being killed.
func (c *Core) Blocked() bool {
	return !c.begun || c.over || c.marker < c.since || c.doubtful() || c.killed != ""
}

// Entitled is the only party that may be entitled to take over, or nobody.
func (c *Core) Entitled() raftstate.Party { return c.entitled() }

// Steady reports that the guest is protected or mirrored, and that no failure, stop or switchover is being decided.
func (c *Core) Steady() bool {
	mode := c.Mode()
	return mode == "protected" || mode == ipc.ModeMirrored
}
