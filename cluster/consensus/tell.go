package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A follower learns that an entry is committed only with the leader's next message, and a guest that moves to the follower's host waits for
// that. The library sends the next message up to twice commitTimeout later, or with the next entry, which the leader's disk and then the
// follower's would have to write first. So the leader sends what the library would send then, as soon as a decision is committed.

// tellFollowers tells followers of decisions. One that does not answer keeps no other waiting.
func (n *Node) tellFollowers(ctx context.Context) {
	tellers := map[raft.ServerID]chan raft.ServerAddress{}
	untold := make(chan struct{}, 1)
	n.wg.Go(func() { n.tellByEntry(ctx, untold) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.nudge:
		}
		if n.raft.State() != raft.Leader {
			continue
		}
		for _, s := range n.servers() {
			if string(s.ID) == n.o.Self.RaftID {
				continue
			}
			due, ok := tellers[s.ID]
			if !ok {
				due = make(chan raft.ServerAddress, 1)
				tellers[s.ID] = due
				n.wg.Go(func() { n.tellFollower(ctx, s.ID, due, untold) })
			}
			select {
			case due <- s.Address:
			default: // it is about to be told of this decision too
			}
		}
	}
}

// tellFollower tells one follower how far the log is committed, whenever that is due. Where that does not work, it pokes untold.
func (n *Node) tellFollower(ctx context.Context, id raft.ServerID, due <-chan raft.ServerAddress, untold chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-due:
			commit := n.raft.CommitIndex()
			if !n.trans.tellCommitted(id, at, commit, n.raft.CurrentTerm()) && n.raft.State() == raft.Leader {
				poke(untold)
			}
		}
	}
}

// tellByEntry has an empty entry take the news to followers that could not be told, once they can be reached. One entry serves all of them: in a large
// cluster many are behind at any time.
func (n *Node) tellByEntry(ctx context.Context, untold <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-untold:
			n.commitNothing(ctx)
		}
	}
}

// commitNothing commits an empty entry, and with it what the library holds back until another one follows.
func (n *Node) commitNothing(ctx context.Context) {
	b, err := encodeEntry(entry{Command: &raftstate.Command{Kind: raftstate.NoOp, ID: "noop"}})
	if err != nil {
		n.log.Error("encode the empty entry", zap.Error(err))
		return
	}
	_ = answer(ctx, n.raft.Apply(b, time.Second)) // whoever leads next has the same duty
}

// tellCommitted tells a member that the log is committed up to an entry. It reports false if the member may not know that now.
//
// The term has to be this node's, asked for after the commit index. If the library has sent entries in that term, this node has led in it, and
// nobody else can have committed anything since: what is committed is in the log that the member has been sent.
func (t *transport) tellCommitted(id raft.ServerID, at raft.ServerAddress, commit, term uint64) bool {
	t.mu.Lock()
	q, ok := t.sent[id]
	t.mu.Unlock()
	if !ok || q.Term != term || q.PrevLogEntry < commit || t.stuck() {
		return false
	}
	q.LeaderCommitIndex = commit
	var a raft.AppendEntriesResponse
	return t.NetworkTransport.AppendEntries(id, at, &q, &a) == nil && a.Success
}

// sends notes the newest entry that the library sends to a member, in the form of a request without entries that follows it.
func (t *transport) sends(id raft.ServerID, q *raft.AppendEntriesRequest) {
	if len(q.Entries) == 0 {
		return
	}
	next, last := *q, q.Entries[len(q.Entries)-1]
	next.Entries, next.PrevLogEntry, next.PrevLogTerm = nil, last.Index, last.Term
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sent[id] = next
}
