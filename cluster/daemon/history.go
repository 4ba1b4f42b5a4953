package daemon

import (
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
)

// newHistory makes what reads the event logs of all members.
func (d *Daemon) newHistory() *history.History {
	caveats := func() []string { return d.cosigner.Caveats() }
	return history.New(history.Deps{Self: d.name, Own: d.events, Ask: d.peers.Ask, Copies: d.copies, Caveats: caveats, Others: func() (others []history.Member) {
		members := d.node.Members()
		if len(members) == 0 { // since its start it has not heard what the cluster has decided
			members = d.node.Voters()
		}
		for _, m := range members {
			if m.Name != d.name {
				others = append(others, history.Member{
					Name: m.Name, Alive: d.gossip.State(m.Name) == gossip.Alive, Silent: d.reports.Unresponsive(m.Name),
				})
			}
		}
		return others
	}})
}

// copies are the sealed event logs that this member holds.
func (d *Daemon) copies() []history.Copy { return d.cosigner.Copies(seal.Events) }

// History reads the event logs of all members.
func (d *Daemon) History() *history.History { return d.history }
