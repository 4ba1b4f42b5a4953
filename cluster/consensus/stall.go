package consensus

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/internal/throttle"
)

// A transfer of the leadership can hang in the library (https://github.com/hashicorp/raft/issues/696): it waits for a follower that was
// slow just then, and goes on waiting when this node has ceased to lead and leads again. From then on the node refuses every entry as
// long as it lives. Only a new start gets it out of that.

// ErrStalled says that this node leads and can't decide anything any more.
var ErrStalled = errors.New("a leadership transfer is stalled: the cluster can't make decisions")

// stallLimit is how long a transfer may take, beyond what the library allows it: two elections.
const stallLimit = 3 * time.Second

// handOver transfers the leadership to another voter.
func (n *Node) handOver(ctx context.Context, to raft.Server) error {
	n.handed.Store(true)
	return answer(ctx, n.raft.LeadershipTransferToServer(to.ID, to.Address))
}

// watchHandover finds out, on a leader, whether a transfer that it has begun at some time has ended. since is when it was first found
// not to have.
func (n *Node) watchHandover(ctx context.Context, since *time.Time) {
	if !n.handed.Load() {
		return
	}
	if !n.hangs(ctx) {
		*since = time.Time{}
		return
	}
	if since.IsZero() {
		*since = time.Now()
	}
	if time.Since(*since) < n.stallTime() || n.stalled.Swap(true) {
		return
	}
	n.log.Error("this Raft node must restart", zap.Error(ErrStalled))
	n.o.Stalled(fmt.Errorf("%w since %s", ErrStalled, since.Format(time.TimeOnly)))
}

// hangs says whether this node leads and refuses entries because of a transfer that has not ended.
func (n *Node) hangs(ctx context.Context) bool {
	// The library answers that before it looks at the rest of the question, which it refuses without a trace: no configuration has that
	// index.
	err := answer(ctx, n.raft.AddNonvoter("nobody", "nowhere", math.MaxUint64, time.Second))
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return true
	}
	if n.raft.State() == raft.Leader && !errors.Is(err, raft.ErrEnqueueTimeout) && ctx.Err() == nil {
		n.handed.Store(false)
	}
	return false
}

// waiting finds out, on a leader, for how long entries have waited and none was committed. The log of too many other voters may not take them, as on a
// file system that has become read-only, while those voters answer heartbeats.
type waiting struct {
	committed uint64
	since     time.Time
}

func (w *waiting) look(leads bool, last, committed uint64, now time.Time) time.Duration {
	if w.since.IsZero() || !leads || committed != w.committed || last <= committed {
		w.committed, w.since = committed, now
	}
	return now.Sub(w.since)
}

// watchCommits keeps Stalled informed.
func (n *Node) watchCommits(ctx context.Context) {
	var w waiting
	for throttle.Sleep(ctx, time.Second) {
		committed := n.raft.CommitIndex() // before the last index, which may move on
		n.waits.Store(w.look(n.raft.State() == raft.Leader, n.raft.LastIndex(), committed, time.Now()) >= n.stallTime())
	}
}

// stallTime is how long a leader may decide nothing before it says so.
func (n *Node) stallTime() time.Duration { return stallLimit + 2*n.o.Timeouts.RaftElection.D() }

// Stalled says that nothing is decided through this node: it leads and is about to start anew, or its entries are not committed, or it knows no
// leader. Members whose disks hang go on taking it for the leader in that case.
func (n *Node) Stalled() bool {
	leader, _ := n.raft.LeaderWithID()
	return leader == "" || n.stalled.Load() || n.waits.Load()
}
