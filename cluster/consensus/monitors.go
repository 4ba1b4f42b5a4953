package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// MaxAllMonitors is the largest cluster size at which every member monitors all hosts and guests.
const MaxAllMonitors = 10

// Monitors returns the members that continuously monitor all hosts and guests, even if no user is watching: the voters
// and the witnesses. If every member did so, the cost would be quadratic in the cluster's size. It returns nil if the
// cluster is small enough for all members to do it.
func (n *Node) Monitors() []string { return monitorNames(n.servers()) }

func monitorNames(servers []raft.Server) (names []string) {
	if len(servers) <= MaxAllMonitors {
		return nil
	}
	for _, s := range servers {
		if name, role, _ := splitRaftID(string(s.ID)); s.Suffrage == raft.Voter || role == pki.RoleWitness {
			names = append(names, name)
		}
	}
	return names
}

// VoterNames returns the names of the voting members.
func (n *Node) VoterNames() (names []string) {
	for _, s := range n.servers() {
		if name, _, _ := splitRaftID(string(s.ID)); s.Suffrage == raft.Voter {
			names = append(names, name)
		}
	}
	return names
}
