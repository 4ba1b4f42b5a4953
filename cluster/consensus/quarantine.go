package consensus

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Quarantines returns the quarantined hosts from this member's local state.
func (n *Node) Quarantines() []raftstate.Quarantine { return n.fsm.quarantines() }

func (f *fsm) quarantines() []raftstate.Quarantine {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.Quarantines()
}
