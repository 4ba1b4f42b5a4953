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

// A leadership transfer can hang in the library (https://github.com/hashicorp/raft/issues/696). It waits for a follower
// that was slow at the time, and keeps waiting even after this node has lost and regained leadership. From then on the
// node rejects every entry, and only a restart helps.

// ErrStalled means that this node is the leader but can no longer commit entries.
var ErrStalled = errors.New("a leadership transfer is stalled: the cluster can't make decisions")

// stallLimit is how long a transfer may take beyond the two election timeouts that the library allows.
const stallLimit = 3 * time.Second

// transferLeadership transfers the leadership to another voter.
func (n *Node) transferLeadership(ctx context.Context, to raft.Server) error {
	n.transferring.Store(true)
	return awaitFuture(ctx, n.raft.LeadershipTransferToServer(to.ID, to.Address))
}

// checkTransfer runs on the leader, and calls Options.Stalled if a transfer that this node once started is stuck. since
// is when the transfer was first found to be still in progress.
func (n *Node) checkTransfer(ctx context.Context, since *time.Time) {
	if !n.transferring.Load() {
		return
	}
	if !n.transferStuck(ctx) {
		*since = time.Time{}
		return
	}
	if since.IsZero() {
		*since = time.Now()
	}
	if time.Since(*since) < n.stallTimeout() || n.stalled.Swap(true) {
		return
	}
	n.log.Error("this Raft node must restart", zap.Error(ErrStalled))
	n.o.Stalled(fmt.Errorf("%w since %s", ErrStalled, since.Format(time.TimeOnly)))
}

// transferStuck reports whether this node is the leader and rejects entries because of an unfinished transfer.
func (n *Node) transferStuck(ctx context.Context) bool {
	// Probe with a change that has no effect. The library checks for a transfer first, and then rejects the request
	// because no configuration has that index.
	err := awaitFuture(ctx, n.raft.AddNonvoter("nobody", "nowhere", math.MaxUint64, time.Second))
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return true
	}
	if n.raft.State() == raft.Leader && !errors.Is(err, raft.ErrEnqueueTimeout) && ctx.Err() == nil {
		n.transferring.Store(false)
	}
	return false
}

// commitProgress measures how long a leader has had pending entries without committing any. This happens if too many voters
// answer heartbeats but can't write their logs, for example on a file system that has become read-only.
type commitProgress struct {
	committed uint64
	since     time.Time
}

func (w *commitProgress) observe(isLeader bool, last, committed uint64, now time.Time) time.Duration {
	if w.since.IsZero() || !isLeader || committed != w.committed || last <= committed {
		w.committed, w.since = committed, now
	}
	return now.Sub(w.since)
}

// watchCommits keeps n.commitsStalled up to date for Stalled.
func (n *Node) watchCommits(ctx context.Context) {
	var w commitProgress
	for throttle.Sleep(ctx, time.Second) {
		committed := n.raft.CommitIndex() // read before the last index, which may advance
		n.commitsStalled.Store(w.observe(n.raft.State() == raft.Leader, n.raft.LastIndex(), committed, time.Now()) >= n.stallTimeout())
	}
}

// stallTimeout returns how long a leader may commit nothing before it reports a stall.
func (n *Node) stallTimeout() time.Duration { return stallLimit + 2*n.o.Timeouts.RaftElection.D() }

// Stalled reports whether nothing can be committed through this node: it is about to be restarted, its entries are not
// being committed, or it knows of no leader. In the last case, members with hung disks still regard it as the leader.
func (n *Node) Stalled() bool {
	leader, _ := n.raft.LeaderWithID()
	return leader == "" || n.stalled.Load() || n.commitsStalled.Load()
}

// stall calls Options.Stalled, unless it has been called before.
func (n *Node) stall(why error) {
	if !n.stalled.Swap(true) {
		n.o.Stalled(why)
	}
}
