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
	leading func() bool
	// filterVote filters vote requests; see FilterVoteRequest.
	ballot func(request any) (any, bool)
	// dispatch passes an incoming RPC to the library; see DispatchRPC.
	hand func(raft.RPC)
	// hangs reports whether a write to this node's log is stalled.
	hangs func() bool

	mu    sync.Mutex
	heard map[raft.ServerID]chan struct{}             // closed at the next answered heartbeat, at any address
	sent  map[raft.ServerID]raft.AppendEntriesRequest // the empty request that may follow the newest entries (see recordSent)

	beat  sync.RWMutex // held while a heartbeat is being handled
	ended bool

	passed  chan raft.RPC // incoming RPCs for the library, after filtering
	refused atomic.Uint64 // counts the vote requests that filterVote rejected
	closed  chan struct{}
	done    chan struct{} // closed when receiveLoop has returned
	once    sync.Once
}

const (
	awaitCheck = 100 * time.Millisecond
	awaitMax   = time.Minute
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
		NetworkTransport: t, leading: func() bool { return false },
		ballot: func(request any) (any, bool) { return Ballot(request, "", nil) },
		hangs:  func() bool { return false },
		heard:  map[raft.ServerID]chan struct{}{}, sent: map[raft.ServerID]raft.AppendEntriesRequest{},
		passed: make(chan raft.RPC), closed: make(chan struct{}), done: make(chan struct{}),
	}
	n.hand = func(rpc raft.RPC) { n.give(rpc) }
	go n.pass()
	return n
}

// errDiskHangs fails the RPCs of a node whose log write is stalled. The library's leader writes an entry to its own log
// before sending it, and keeps sending heartbeats in the meantime. Nothing would be committed until its disk responds,
// and no other leader would be elected (https://github.com/hashicorp/raft/issues/503). So such a leader stops sending.
// A voter that is no longer the leader does not answer heartbeats either while its disk hangs, because it could not
// store what follows them.
var errDiskHangs = errors.New("a write to this member's log is stalled")

// errNoVote is the response of a voter that must not vote.
var errNoVote = errors.New("no vote: this log does not contain its own member")

// Consumer returns the channel from which the library receives incoming RPCs.
func (t *transport) Consumer() <-chan raft.RPC { return t.passed }

// pass forwards incoming RPCs to the library, except for vote requests that this node must reject.
func (t *transport) pass() {
	defer close(t.done)
	for {
		select {
		case <-t.closed:
			return
		case rpc := <-t.NetworkTransport.Consumer():
			t.mu.Lock()
			ballot, hand := t.ballot, t.hand
			t.mu.Unlock()
			var ok bool
			if rpc.Command, ok = ballot(rpc.Command); !ok {
				t.refused.Add(1)
				rpc.Respond(nil, errNoVote)
				continue
			}
			hand(rpc)
		}
	}
}

// give delivers an RPC to the library. It returns false if the transport is closed.
func (t *transport) give(rpc raft.RPC) bool {
	select {
	case t.passed <- rpc:
		return true
	case <-t.closed:
		return false
	}
}

// SetHeartbeatHandler installs a heartbeat handler that stops when the transport is closed. The library handles
// heartbeats on the connection's goroutine, which is unaware of a shutdown and would write to a closed log.
func (t *transport) SetHeartbeatHandler(take func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.beat.RLock()
		defer t.beat.RUnlock()
		if t.ended {
			rpc.Respond(nil, raft.ErrRaftShutdown)
			return
		}
		if t.stuck() {
			rpc.Respond(nil, errDiskHangs) // otherwise every heartbeat would block on the disk
			return
		}
		take(rpc)
	})
}

// Close closes the transport. After it returns, no more heartbeats are handled.
func (t *transport) Close() error {
	t.beat.Lock()
	t.ended = true
	t.beat.Unlock()
	t.once.Do(func() { close(t.closed) })
	<-t.done
	return t.NetworkTransport.Close()
}

func (t *transport) stuck() bool {
	t.mu.Lock()
	hangs := t.hangs
	t.mu.Unlock()
	return hangs()
}

// AppendEntries sends entries, or a heartbeat.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && args.LeaderCommitIndex == 0
	if t.stuck() {
		return errDiskHangs
	}
	t.sends(id, args)
	err := t.NetworkTransport.AppendEntries(id, target, args, resp)
	switch {
	case heartbeat && err == nil:
		t.mu.Lock()
		if c, ok := t.heard[id]; ok {
			close(c)
			delete(t.heard, id)
		}
		t.mu.Unlock()
	case !heartbeat && err != nil:
		t.await(id)
	}
	return err
}

// awaitReachable blocks until the member answers a heartbeat, this node is no longer the leader, or awaitTimeout has
// passed.
func (t *transport) await(id raft.ServerID) {
	t.mu.Lock()
	c, ok := t.heard[id]
	if !ok {
		c = make(chan struct{})
		t.heard[id] = c
	}
	leading := t.leading
	t.mu.Unlock()
	limit := time.After(awaitMax)
	check := time.NewTicker(awaitCheck)
	defer check.Stop()
	for leading() {
		select {
		case <-c:
			return
		case <-limit:
			return
		case <-check.C:
		}
	}
}
