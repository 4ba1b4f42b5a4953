package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A follower learns that an entry is committed only from the leader's next message, and a guest that moves to the
// follower's host has to wait for that. The library sends that message up to twice commitTimeout later, or with the
// next entry, which the leader and then the follower would first have to write to disk. So the leader sends the same
// message itself, as soon as an entry is committed.

// notifyFollowers sends the commit index to the followers after each commit. An unresponsive follower does not delay the
// others.
func (n *Node) notifyFollowers(ctx context.Context) {
	queues := map[raft.ServerID]chan raft.ServerAddress{}
	failed := make(chan struct{}, 1)
	n.wg.Go(func() { n.notifyByEntry(ctx, failed) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.committed:
		}
		if n.raft.State() != raft.Leader {
			continue
		}
		for _, s := range n.servers() {
			if string(s.ID) == n.o.Self.RaftID {
				continue
			}
			queue, ok := queues[s.ID]
			if !ok {
				queue = make(chan raft.ServerAddress, 1)
				queues[s.ID] = queue
				n.wg.Go(func() { n.notifyFollower(ctx, s.ID, queue, failed) })
			}
			select {
			case queue <- s.Address:
			default: // a notification is already queued, and covers this commit too
			}
		}
	}
}

// notifyFollower sends the commit index to one follower each time that queue delivers its address. On failure it
// signals failed.
func (n *Node) notifyFollower(ctx context.Context, id raft.ServerID, queue <-chan raft.ServerAddress, failed chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-queue:
			commit := n.raft.CommitIndex()
			if !n.trans.sendCommitIndex(id, at, commit, n.raft.CurrentTerm()) && n.raft.State() == raft.Leader {
				signal(failed)
			}
		}
	}
}

// notifyByEntry commits an empty entry, which carries the commit index to the followers that could not be notified, once
// they are reachable. One entry serves all of them, because in a large cluster many are behind at any time.
func (n *Node) notifyByEntry(ctx context.Context, failed <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-failed:
			n.commitNoOp(ctx)
		}
	}
}

// commitNoOp commits an empty entry, which also flushes whatever the library holds back until the next entry.
func (n *Node) commitNoOp(ctx context.Context) {
	b, err := encodeEntry(entry{Command: &raftstate.Command{Kind: raftstate.NoOp, ID: "noop"}})
	if err != nil {
		n.log.Error("encode the empty entry", zap.Error(err))
		return
	}
	_ = awaitFuture(ctx, n.raft.Apply(b, time.Second)) // on failure, the next leader does the same
}

// sendCommitIndex sends the commit index to a member. It returns false if the member may not have learned it.
//
// term must be this node's term, read after the commit index. If the library has sent entries in that term, this node
// was its leader, and no other node can have committed anything since. So the committed entries are in the log that the
// member has been sent.
func (t *transport) sendCommitIndex(id raft.ServerID, at raft.ServerAddress, commit, term uint64) bool {
	t.mu.Lock()
	q, ok := t.sent[id]
	t.mu.Unlock()
	if !ok || q.Term != term || q.PrevLogEntry < commit || t.isLogStalled() {
		return false
	}
	q.LeaderCommitIndex = commit
	var a raft.AppendEntriesResponse
	return t.NetworkTransport.AppendEntries(id, at, &q, &a) == nil && a.Success
}

// recordSent records the newest entry that the library sends to a member, in the form of an empty request that would follow
// that entry.
func (t *transport) recordSent(id raft.ServerID, q *raft.AppendEntriesRequest) {
	if len(q.Entries) == 0 {
		return
	}
	next, last := *q, q.Entries[len(q.Entries)-1]
	next.Entries, next.PrevLogEntry, next.PrevLogTerm = nil, last.Index, last.Term
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sent[id] = next
}
