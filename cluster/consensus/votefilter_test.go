package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A member that is not in its own log, even as a non-voter, may have forgotten what it promised, so it votes for no
// candidate. On all other members, the library learns nothing about a candidate but its log.
func TestBallot(t *testing.T) {
	in := func(id string, s raft.ServerSuffrage) raft.Server {
		return raft.Server{ID: raft.ServerID(id), Suffrage: s}
	}
	a, b := in("a", raft.Voter), in("b", raft.Voter)
	for name, c := range map[string]struct {
		servers []raft.Server
		votes   bool
	}{
		"a voter":               {[]raft.Server{a, b, in("self", raft.Voter)}, true},
		"one without a vote":    {[]raft.Server{a, b, in("self", raft.Nonvoter)}, true},
		"one with an empty log": {nil, false},
		"one that came back":    {[]raft.Server{a, b, in("self before", raft.Voter)}, false},
	} {
		for _, request := range []any{&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte("c")}, Term: 7}, &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte("c")}, Term: 7}} {
			filtered, votes := FilterVoteRequest(request, "self", c.servers)
			if votes != c.votes {
				t.Errorf("%s is asked by a %T: it votes %v", name, request, votes)
			}
			if !votes {
				continue
			}
			switch q := filtered.(type) {
			case *raft.RequestVoteRequest:
				if q.ID != nil || q.Term != 7 {
					t.Errorf("%s: %+v", name, q)
				}
			case *raft.RequestPreVoteRequest:
				if string(q.ID) != "a" || q.Term != 7 {
					t.Errorf("%s: %+v", name, q)
				}
			}
		}
		entries := &raft.AppendEntriesRequest{Term: 7}
		if filtered, ok := FilterVoteRequest(entries, "self", c.servers); !ok || filtered != any(entries) {
			t.Errorf("%s does not take entries", name)
		}
	}
}
