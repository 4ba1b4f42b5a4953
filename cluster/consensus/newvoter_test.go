package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// A host has joined and answers heartbeats, but has received none of the log yet. As a voter it would be needed for a
// quorum but would vote for no candidate, so a leader that briefly lost contact with it would never be elected again.
func TestWhoHasNothingOfTheLogGetsNoVote(t *testing.T) {
	t.Parallel()
	net := newNetwork()
	a := founder(t, net, "a")
	b := a.joins("b", pki.RoleHost)
	eventually(t, "b has the log", func() bool { return len(b.node.servers()) == 2 })

	a.disk.Lock() // so that it registers no member before entries get lost
	free := sync.OnceFunc(a.disk.Unlock)
	t.Cleanup(free)
	w := a.joins("w", pki.RoleWitness)
	var lose atomic.Bool
	lose.Store(true)
	w.node.trans.mu.Lock()
	hand := w.node.trans.dispatch
	w.node.trans.dispatch = func(rpc raft.RPC) { // heartbeats take another way
		if _, entries := rpc.Command.(*raft.AppendEntriesRequest); entries && lose.Load() {
			rpc.Respond(nil, errors.New("this got lost"))
			return
		}
		hand(rpc)
	}
	w.node.trans.mu.Unlock()
	free()

	eventually(t, "w sees a as the leader", func() bool { return w.node.Status().Leader == "a" })
	id := func(m *machine) raft.ServerID { return raft.ServerID(m.node.Status().RaftID) }
	var well map[raft.ServerID]bool
	eventually(t, "b is well", func() bool {
		well = a.node.healthyServers(t.Context(), a.node.servers(), &memberHealth{healthySince: map[raft.ServerID]time.Time{}, unhealthySince: map[raft.ServerID]time.Time{}})
		return well[id(b)]
	})
	if well[id(w)] {
		t.Errorf("w can be given a vote, and has nothing of the log: %+v", w.node.Status())
	}
	lose.Store(false)
	ready(t, w, a, b, w)
}
