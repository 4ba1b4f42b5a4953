package clusterview

import "github.com/pollux-ha/pollux/cluster/placement/eligibility"

// Quorum is how well the cluster can decide.
type Quorum struct {
	Voters    int
	Reachable int // that answer
	Needed    int
	Tolerates int // so many more voters may fail
	Healthy   bool
	Unmet     []string // members that were not found since the daemon's start, where there is no majority
}

// enoughVoters is how many there are where others stand by.
const enoughVoters = 3

// Decide completes a picture with what follows from its members: whether they can decide, and who of them stands by to vote. current says that this
// member has a place in the cluster, and knows all that was decided.
func (p *ClusterView) Decide(current bool) {
	var votes eligibility.Votes
	for _, m := range p.Members {
		if m.Voter {
			_, answers := p.Hosts[m.Name]
			votes = append(votes, eligibility.Vote{Name: m.Name, Answers: answers})
		}
	}
	p.Quorum = Quorum{
		Voters: len(votes), Reachable: len(votes.Who(true)), Needed: votes.Needed(), Tolerates: max(0, votes.Spare()),
		// A leader may be taken for one although nothing is decided through it.
		Healthy: current && p.Leader != "" && !p.Hosts[p.Leader].Stalled && votes.Decide(),
	}
	for i := range p.Members {
		p.Members[i].Standby = !p.Members[i].Voter && len(votes) >= enoughVoters
	}
}
