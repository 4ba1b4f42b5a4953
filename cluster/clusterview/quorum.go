package clusterview

import "github.com/pollux-ha/pollux/cluster/placement/eligibility"

// Quorum describes the state of the Raft quorum.
type Quorum struct {
	Voters    int
	Reachable int // voters that respond
	Needed    int
	Tolerates int // how many more voters may fail
	Healthy   bool
	Unmet     []string // members not found since the daemon started; set only without a quorum
}

// enoughVoters is the number of voters from which other members are standbys.
const enoughVoters = 3

// ComputeQuorum sets Quorum and each member's Standby. current is true if this member is registered and has caught up
// with the log.
func (p *ClusterView) ComputeQuorum(current bool) {
	var votes eligibility.Votes
	for _, m := range p.Members {
		if m.Voter {
			_, answers := p.Hosts[m.Name]
			votes = append(votes, eligibility.Vote{Name: m.Name, Responding: answers})
		}
	}
	p.Quorum = Quorum{
		Voters: len(votes), Reachable: len(votes.Names(true)), Needed: votes.Needed(), Tolerates: max(0, votes.Spare()),
		// A member may still be known as the leader although it commits nothing.
		Healthy: current && p.Leader != "" && !p.Hosts[p.Leader].Stalled && votes.HasQuorum(),
	}
	for i := range p.Members {
		p.Members[i].Standby = !p.Members[i].Voter && len(votes) >= enoughVoters
	}
}
