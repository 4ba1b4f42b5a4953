package consensus

import (
	"slices"

	"github.com/hashicorp/raft"
)

// FilterVoteRequest filters and rewrites a vote request before the Raft library sees it. self is this node's ID, and
// servers is the configuration in its own log. It returns false if the node must not vote. Other requests pass
// unchanged.
//
// A node votes only if it is in its own configuration. A voter that lost its log rejoins under a new ID, but a
// candidate that does not know this yet still sends requests to the same address, and with an empty log the library
// grants its vote to any candidate. A candidate that lacks a committed entry could then win with the vote of a node
// that has forgotten that entry. A node that finds itself in its own log, even as a non-voter, has received everything
// that was committed before it was added.
//
// FilterVoteRequest also hides the candidate's ID. The library rejects a candidate that is not a voter in the
// receiver's configuration, but that configuration may be the older one. When a voter is replaced, the change commits
// without the slowest voter. If one of the nodes that have the change then fails, the other needs the vote of the node
// that lacks it, and neither could ever be elected. Raft itself evaluates a candidate only by its log, and so does the
// library if it can't identify the candidate.
func FilterVoteRequest(request any, self raft.ServerID, servers []raft.Server) (any, bool) {
	switch q := request.(type) {
	case *raft.RequestVoteRequest:
		if !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == self }) {
			return nil, false
		}
		rewritten := *q
		rewritten.ID = nil
		return &rewritten, true
	case *raft.RequestPreVoteRequest:
		if !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == self }) {
			return nil, false
		}
		// A pre-vote request must name a voter, but the ID is used for nothing else.
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter })
		if i < 0 {
			return q, true
		}
		rewritten := *q
		rewritten.ID = []byte(servers[i].ID)
		return &rewritten, true
	}
	return request, true
}
