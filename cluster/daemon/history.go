package daemon

import (
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func (d *Daemon) newHistory() *history.History {
	caveats := func() []string { return d.cosigner.Caveats() }
	aliases := func() raftstate.Aliases { return d.node.Aliases() }
	return history.New(history.Deps{Self: d.name, Aliases: aliases, Own: d.events, Ask: d.peers.Ask, Copies: d.sealedEventLogs, Caveats: caveats, Others: func() (others []history.Member) {
		members := d.node.Members()
		if len(members) == 0 { // no cluster state has been applied since startup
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

// sealedEventLogs returns the copies of sealed event logs that this member holds.
func (d *Daemon) sealedEventLogs() []history.Copy { return d.cosigner.Copies(seal.Events) }

// History returns the reader of all members' event logs.
func (d *Daemon) History() *history.History { return d.history }
