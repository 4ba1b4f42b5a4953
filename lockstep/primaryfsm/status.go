package primaryfsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Term returns the term of the latest applied assignment.
func (c *Core) Term() raftstate.Term { return c.a.Term }

// PrimaryTerm returns the term in which this process became primary.
func (c *Core) PrimaryTerm() raftstate.Term { return c.since }

// Assignment returns the latest applied assignment.
func (c *Core) Assignment() raftstate.Assignment { return c.a }

// Ended reports whether this process has ceased to be the primary.
func (c *Core) Ended() bool { return c.ended }

// Captured returns the latest captured epoch.
func (c *Core) Captured() raftstate.Epoch { return c.captured }

// Acked returns the latest epoch that the stream's replica has acknowledged.
func (c *Core) Acked() raftstate.Epoch { return c.acked }

// Gated reports whether output waits for acknowledgements, in which case ending an epoch early is worthwhile.
func (c *Core) Gated() bool { return c.begun && !c.ended && c.gated() }

// HasPending reports whether a proposal is pending, in which case the driver must send Retry periodically.
func (c *Core) HasPending() bool { return c.begun && !c.ended && c.pending }

// Mode returns the primary's mode as ipc.Status names it.
func (c *Core) Mode() string {
	switch {
	case !c.begun || c.ended:
		return "stopped"
	case c.proposed.goSolo || c.inDoubt() || c.fault != "" || c.killed != "" || c.powerOff != "":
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

// GoingSolo reports whether GoSolo has been proposed and the term has not risen yet.
func (c *Core) GoingSolo() bool { return c.proposed.goSolo }

// Switching reports whether a switchover was requested and not abandoned, regardless of other pending decisions.
func (c *Core) Switching() bool { return c.begun && !c.ended && c.switching }

// SwitchoverProposed reports whether Switchover has been proposed. The peer closes the stream when it starts to run the
// guest.
func (c *Core) SwitchoverProposed() bool { return c.proposed.switchover && c.switching }

// PeerClosed reports whether the peer closed the stream during a switchover, as it does when it starts to run the guest.
// If the new assignment has not arrived by the next Retry, the stream counts as lost.
func (c *Core) PeerClosed() bool { return c.proposed.peerClosed && c.SwitchoverProposed() }

// Detail returns the reason for the last decision, which is included in the proposal. It may no longer apply, so status
// for users is built from Facts.
func (c *Core) Detail() string { return c.detail }

// Facts returns the conditions known to the state machine that currently keep the guest from being protected.
func (c *Core) Facts() (all []ipc.Fact) {
	if !c.begun {
		return nil
	}
	if c.ended {
		return []ipc.Fact{{Kind: ipc.FactEnded, Text: c.detail}}
	}
	if c.fault != "" {
		all = append(all, ipc.Fact{Kind: ipc.FactFault, Text: c.fault})
	}
	if c.lostPage != "" {
		all = append(all, ipc.Fact{Kind: ipc.FactPageLost, Text: c.lostPage})
	}
	switch {
	case c.reportedTerm > c.a.Term:
		all = append(all, ipc.Fact{Kind: ipc.FactDoubt, Text: fmt.Sprintf("a peer reports term %d", c.reportedTerm)})
	case c.stalled:
		all = append(all, ipc.Fact{Kind: ipc.FactDoubt, Text: "this process was stalled for the detection time"})
	}
	if c.mirror.switchover {
		all = append(all, ipc.Fact{Kind: ipc.FactSwitchover, Host: c.a.Replica.Host})
	}
	if c.proposed.goSolo {
		f := ipc.Fact{Kind: ipc.FactLeaving, Host: c.entitled().Host}
		if c.shed || c.proposed.refused { // otherwise the stream was lost, which the driver reports
			f.Text = c.detail
		}
		all = append(all, f)
	}
	return all
}

// Blocked reports whether all output is blocked, even released or acknowledged output: another process might be running
// the guest, the disk marker is not durable yet, or the guest is being killed.
func (c *Core) Blocked() bool {
	return !c.begun || c.ended || c.marker < c.since || c.inDoubt() || c.killed != ""
}

// Entitled returns the only process that may be entitled to take over, or the zero ProcessID.
func (c *Core) Entitled() raftstate.ProcessID { return c.entitled() }

// Steady reports whether the guest is protected or mirrored, with no failure, stop or switchover being decided.
func (c *Core) Steady() bool {
	mode := c.Mode()
	return mode == "protected" || mode == ipc.ModeMirrored
}
