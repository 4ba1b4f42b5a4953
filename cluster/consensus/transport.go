package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// transport wraps the library's transport so that a returning member does not have to wait out the leader's backoff.
// The library backs off for up to ten seconds between attempts to send entries to an unresponsive member, and nothing
// interrupts that wait. Here a failed attempt does not return until the member answers heartbeats again, so the library
// counts a single failure and retries immediately.
type transport struct {
	*raft.NetworkTransport
	isLeader func() bool
	// filterVote filters vote requests; see FilterVoteRequest.
	filterVote func(request any) (any, bool)
	// dispatch passes an incoming RPC to the library; see DispatchRPC.
	dispatch func(raft.RPC)
	// logStalled reports whether a write to this node's log is stalled.
	logStalled func() bool

	mu        sync.Mutex
	reachable map[raft.ServerID]chan struct{}             // closed at the next answered heartbeat, at any address
	sent      map[raft.ServerID]raft.AppendEntriesRequest // the empty request that may follow the newest entries (see recordSent)

	heartbeatMu       sync.RWMutex // held while a heartbeat is being handled
	heartbeatsStopped bool

	incoming      chan raft.RPC // incoming RPCs for the library, after filtering
	rejectedVotes atomic.Uint64 // counts the vote requests that filterVote rejected
	closed        chan struct{}
	done          chan struct{} // closed when receiveLoop has returned
	once          sync.Once
}

const (
	awaitPollInterval = 100 * time.Millisecond
	awaitTimeout      = time.Minute
	// dialTimeout is the timeout for connecting to a member, unless the election timeout is longer.
	dialTimeout = 500 * time.Millisecond
)

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

func newTransport(t *raft.NetworkTransport) *transport {
	n := &transport{
		NetworkTransport: t, isLeader: func() bool { return false },
		filterVote: func(request any) (any, bool) { return FilterVoteRequest(request, "", nil) },
		logStalled: func() bool { return false },
		reachable:  map[raft.ServerID]chan struct{}{}, sent: map[raft.ServerID]raft.AppendEntriesRequest{},
		incoming: make(chan raft.RPC), closed: make(chan struct{}), done: make(chan struct{}),
	}
	n.dispatch = func(rpc raft.RPC) { n.deliver(rpc) }
	go n.receiveLoop()
	return n
}

// errLogStalled fails the RPCs of a node whose log write is stalled. The library's leader writes an entry to its own log
// before sending it, and keeps sending heartbeats in the meantime. Nothing would be committed until its disk responds,
// and no other leader would be elected (https://github.com/hashicorp/raft/issues/503). So such a leader stops sending.
// A voter that is no longer the leader does not answer heartbeats either while its disk hangs, because it could not
// store what follows them.
var errLogStalled = errors.New("a write to this member's log is stalled")

// errNoVote is the response of a voter that must not vote.
var errNoVote = errors.New("no vote: this log does not contain its own member")

// Consumer returns the channel from which the library receives incoming RPCs.
func (t *transport) Consumer() <-chan raft.RPC { return t.incoming }

// receiveLoop forwards incoming RPCs to the library, except for vote requests that this node must reject.
func (t *transport) receiveLoop() {
	defer close(t.done)
	for {
		select {
		case <-t.closed:
			return
		case rpc := <-t.NetworkTransport.Consumer():
			t.mu.Lock()
			filterVote, dispatch := t.filterVote, t.dispatch
			t.mu.Unlock()
			var ok bool
			if rpc.Command, ok = filterVote(rpc.Command); !ok {
				t.rejectedVotes.Add(1)
				rpc.Respond(nil, errNoVote)
				continue
			}
			dispatch(rpc)
		}
	}
}

// deliver delivers an RPC to the library. It returns false if the transport is closed.
func (t *transport) deliver(rpc raft.RPC) bool {
	select {
	case t.incoming <- rpc:
		return true
	case <-t.closed:
		return false
	}
}

// SetHeartbeatHandler installs a heartbeat handler that stops when the transport is closed. The library handles
// heartbeats on the connection's goroutine, which is unaware of a shutdown and would write to a closed log.
func (t *transport) SetHeartbeatHandler(handler func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.heartbeatMu.RLock()
		defer t.heartbeatMu.RUnlock()
		if t.heartbeatsStopped {
			rpc.Respond(nil, raft.ErrRaftShutdown)
			return
		}
		if t.isLogStalled() {
			rpc.Respond(nil, errLogStalled) // otherwise every heartbeat would block on the disk
			return
		}
		handler(rpc)
	})
}

// Close closes the transport. After it returns, no more heartbeats are handled.
func (t *transport) Close() error {
	t.heartbeatMu.Lock()
	t.heartbeatsStopped = true
	t.heartbeatMu.Unlock()
	t.once.Do(func() { close(t.closed) })
	<-t.done
	return t.NetworkTransport.Close()
}

func (t *transport) isLogStalled() bool {
	t.mu.Lock()
	logStalled := t.logStalled
	t.mu.Unlock()
	return logStalled()
}

// AppendEntries sends entries, or a heartbeat.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && args.LeaderCommitIndex == 0
	if t.isLogStalled() {
		return errLogStalled
	}
	t.recordSent(id, args)
	err := t.NetworkTransport.AppendEntries(id, target, args, resp)
	switch {
	case heartbeat && err == nil:
		t.mu.Lock()
		if c, ok := t.reachable[id]; ok {
			close(c)
			delete(t.reachable, id)
		}
		t.mu.Unlock()
	case !heartbeat && err != nil:
		t.awaitReachable(id)
	}
	return err
}

// awaitReachable blocks until the member answers a heartbeat, this node is no longer the leader, or awaitTimeout has
// passed.
func (t *transport) awaitReachable(id raft.ServerID) {
	t.mu.Lock()
	c, ok := t.reachable[id]
	if !ok {
		c = make(chan struct{})
		t.reachable[id] = c
	}
	isLeader := t.isLeader
	t.mu.Unlock()
	limit := time.After(awaitTimeout)
	check := time.NewTicker(awaitPollInterval)
	defer check.Stop()
	for isLeader() {
		select {
		case <-c:
			return
		case <-limit:
			return
		case <-check.C:
		}
	}
}
