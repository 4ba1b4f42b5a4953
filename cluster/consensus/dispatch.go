package consensus

import (
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// DispatchRPC passes an incoming RPC to the Raft instance r, whose log is log, and works around requests that the
// library mishandles. deliver passes an RPC to r, and returns false if the node has shut down.
func DispatchRPC(rpc raft.RPC, r *raft.Raft, log raft.LogStore, deliver func(raft.RPC) bool) {
	switch q := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		installSnapshot(rpc, q, r, log, deliver)
		return
	case *raft.AppendEntriesRequest:
		rpc.Command = skipApplied(q, r.AppliedIndex(), log)
	}
	deliver(rpc)
}

// installSnapshot handles InstallSnapshot. The library installs any snapshot in any state, which causes two problems.
//
// First, a snapshot that is older than the node's log rolls back the node's state and its Raft configuration. This
// happens to a voter that has lost its log: the leader's last messages to the old ID reach the new ID at the same
// address. The voter is then missing from its own configuration, and does not vote until it is restarted. So a node
// that already has the snapshot's last entry replies with success and installs nothing.
//
// Second, a candidate records the sender as its leader but remains a candidate. If that leader fails before its next
// heartbeat, the candidate denies its vote to all others forever, and if its own log is too short to win, no leader is
// elected. So installSnapshot first delivers a heartbeat in the sender's name. The response to it also shows that the
// library has processed all earlier requests.
func installSnapshot(rpc raft.RPC, q *raft.InstallSnapshotRequest, r *raft.Raft, log raft.LogStore, deliver func(raft.RPC) bool) {
	response := make(chan raft.RPCResponse, 1)
	if !deliver(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}, RespChan: response}) {
		return
	}
	a, ok := (<-response).Response.(*raft.AppendEntriesResponse)
	if !ok || !a.Success || r.AppliedIndex() < q.LastLogIndex && !logContains(log, q.LastLogIndex, q.LastLogTerm) {
		deliver(rpc)
		return
	}
	_, err := io.Copy(io.Discard, rpc.Reader) // drain it: the next request follows on the same connection
	rpc.Respond(&raft.InstallSnapshotResponse{Term: a.Term, Success: true}, err)
}

// skipApplied rewrites an AppendEntries request whose previous entry is applied but not in the log.
//
// Before the library appends entries, it looks up the previous entry in its log. If that entry came in a snapshot, it
// is not there. That is harmless while the library has no later entries, but if a response is lost, the leader resends
// the same entries. The library rejects them and the earlier ones that the leader tries next, and then receives the
// same snapshot again, in an endless loop. Applied entries are identical on all nodes, so the entries that follow them
// need no consistency check.
func skipApplied(q *raft.AppendEntriesRequest, applied uint64, log raft.LogStore) *raft.AppendEntriesRequest {
	if q.PrevLogEntry == 0 || q.PrevLogEntry > applied || logContains(log, q.PrevLogEntry, q.PrevLogTerm) {
		return q
	}
	rewritten := *q
	rewritten.PrevLogEntry, rewritten.PrevLogTerm = 0, 0 // the library then skips the lookup
	rewritten.Entries = slices.DeleteFunc(slices.Clone(q.Entries), func(l *raft.Log) bool { return l.Index <= applied })
	// Any entries in the log after these are not known to match the leader's, so they must not be committed.
	rewritten.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries)))
	return &rewritten
}

func logContains(log raft.LogStore, index, term uint64) bool {
	var l raft.Log
	return log.GetLog(index, &l) == nil && l.Term == term
}
