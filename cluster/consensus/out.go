package consensus

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Out returns the quarantined hosts from this member's local state.
func (n *Node) Out() []raftstate.Out { return n.fsm.out() }

func (f *fsm) out() []raftstate.Out {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.Out()
}
