package consensus

import "slices"

// serverState is a server in the Raft configuration, as the leader sees it.
type serverState struct {
	id      string
	witness bool
	votes   bool
	healthy bool // responsive and caught up; always true for the leader
	lost    bool // unhealthy for longer than the grace period for voters
}

// suffrageChange is one change to the Raft configuration.
type suffrageChange struct {
	id      string
	promote bool // true to promote, false to demote
}

// voterTarget returns how many of n members should vote. The number is odd, because an even number tolerates no more
// failures than the odd number below it, but needs one more vote.
func voterTarget(n int) int {
	switch {
	case n >= 5:
		return 5
	case n >= 3:
		return 3
	}
	return 1
}

// nextSuffrageChange returns the next change that improves the voters' fault tolerance, or false if there is none. It never
// changes the leader. Non-voters replicate the log like the others, and act as standbys.
//
// Changes are made one at a time, and none may make a failure fatal that the cluster could survive before. So a lost
// voter is demoted before its replacement is promoted; in the opposite order, the quorum would also need the new voter
// until the lost one is demoted. If all members involved are healthy, promotion comes first, for the same reason.
func nextSuffrageChange(servers []serverState, leader string) (suffrageChange, bool) {
	voters, target := 0, voterTarget(len(servers))
	for _, s := range servers {
		if s.votes {
			voters++
		}
	}
	spare, spares := nextVoter(servers)
	var candidates []suffrageChange
	for _, s := range servers {
		if s.votes && s.lost && s.id != leader && (spares > 0 || voters > 3 && voters%2 == 0) {
			candidates = append(candidates, suffrageChange{id: s.id})
		}
	}
	switch {
	case voters < target:
		// Grow only if the next odd number can be reached. The even number in between is less safe than either.
		if spares >= 2 || spares == 1 && voters%2 == 0 {
			candidates = append(candidates, suffrageChange{spare.id, true})
		}
	case voters > target && voters%2 == 0:
		candidates = append(candidates, suffrageChange{id: voterToDemote(servers, leader)})
	case voters%2 == 1 && spares > 0 && (spare.witness && votingWitnesses(servers) == 0 || !spare.witness && votingWitnesses(servers) > 1):
		// Exactly one witness should vote. It becomes the leader, so that the loss of a host needs no election. A
		// second witness should not take a host's vote, so that hosts which reach each other but no witness keep a
		// quorum. Another voter is demoted in the next step, so a leader that is the only voter makes no such swap.
		if after := withVoter(servers, spare.id); voterToDemote(after, leader) != spare.id {
			candidates = append(candidates, suffrageChange{spare.id, true})
		}
	}
	for _, next := range candidates {
		if next.id != "" && isSafeChange(servers, next) {
			return next, true
		}
	}
	return suffrageChange{}, false
}

// withVoter returns a copy of servers in which id is a voter.
func withVoter(servers []serverState, id string) []serverState {
	after := slices.Clone(servers)
	for i := range after {
		after[i].votes = after[i].votes || after[i].id == id
	}
	return after
}

// nextVoter returns the best server to promote, and the number of eligible ones. It prefers a witness if no healthy
// witness votes, then hosts, then other witnesses.
func nextVoter(servers []serverState) (best serverState, ready int) {
	wantWitness := votingWitnesses(servers) == 0
	for _, s := range servers {
		if s.votes || !s.healthy {
			continue
		}
		if ready++; ready == 1 || s.witness == wantWitness && best.witness != wantWitness {
			best = s
		}
	}
	return best, ready
}

// votingWitnesses counts the healthy voters that are witnesses.
func votingWitnesses(servers []serverState) int {
	n := 0
	for _, s := range servers {
		if s.votes && s.healthy && s.witness {
			n++
		}
	}
	return n
}

// voterToDemote returns the best voter to demote: an unhealthy one, then a second witness, then a host.
func voterToDemote(servers []serverState, leader string) string {
	var id string
	bestRank := 0
	for _, s := range servers {
		rank := 1
		switch {
		case !s.votes || s.id == leader:
			continue
		case !s.healthy:
			rank = 3
		case s.witness && votingWitnesses(servers) > 1:
			rank = 2
		case s.witness:
			rank = 0
		}
		if rank >= bestRank {
			id, bestRank = s.id, rank
		}
	}
	return id
}

// isSafeChange reports whether the healthy servers can commit the change, and whether every single failure that is
// survivable now remains so afterwards. A cluster with one voter is exempt from the second condition, because it could
// not grow otherwise.
func isSafeChange(servers []serverState, next suffrageChange) bool {
	majority := func(after bool, without string) bool {
		voters, available := 0, 0
		for _, s := range servers {
			if after && s.id == next.id {
				s.votes = next.promote
			}
			if !s.votes {
				continue
			}
			voters++
			if s.healthy && s.id != without {
				available++
			}
		}
		return available > voters/2
	}
	if !majority(true, "") {
		return false
	}
	voters := 0
	for _, s := range servers {
		if s.votes {
			voters++
		}
	}
	for _, s := range servers {
		if voters > 1 && majority(false, s.id) && !majority(true, s.id) {
			return false
		}
	}
	return true
}
