package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// transport spares a member that comes back the leader's retreat. The Raft library waits longer and longer
// between its attempts to send entries to a member that does not answer, up to ten seconds, and nothing
// cuts that short. Here an attempt that has failed does not return before the member answers heartbeats
// again, so that the library counts one failure and tries again at once.
type transport struct {
	*raft.NetworkTransport
	leading func() bool
	// ballot judges who asks for this node's vote, as Ballot does.
	ballot func(request any) (any, bool)
	// hand gives the library what others ask, as Hand does.
	hand func(raft.RPC)
	// hangs says that a write to this node's log does not end.
	hangs func() bool

	mu    sync.Mutex
	heard map[raft.ServerID]chan struct{}             // closed at the next heartbeat that is answered, wherever the member is by then
	sent  map[raft.ServerID]raft.AppendEntriesRequest // what may follow the newest entries (sends)

	beat  sync.RWMutex // held while a heartbeat is taken
	ended bool

	passed  chan raft.RPC // what the library gets of what others ask
	refused atomic.Uint64 // votes that this node must not give
	closed  chan struct{}
	done    chan struct{} // pass has returned
	once    sync.Once
}

const (
	awaitCheck = 100 * time.Millisecond
	awaitMax   = time.Minute
	// dialTimeout bounds the wait for a connection to a member, unless an election may take longer.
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

// errDiskHangs is what others hear of a node whose log can't be written. The library's leader writes an entry to its own log before it
// sends it to anybody, and goes on with its heartbeats meanwhile: nothing would be decided until its disk answers, and nobody else be
// elected (https://github.com/hashicorp/raft/issues/503). So it falls silent. A voter that leads no more, and whose disk hangs still, answers no heartbeat either: it could not take
// what comes with the next one.
var errDiskHangs = errors.New("a write to this member's log is stalled")

// errNoVote is the answer of a voter that must not vote.
var errNoVote = errors.New("no vote: this log does not contain its own member")

// Consumer is where the library hears what others ask of it.
func (t *transport) Consumer() <-chan raft.RPC { return t.passed }

// pass hands on what others ask, but for votes that this node must not give.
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

// give hands a request to the library; false: the node has ended.
func (t *transport) give(rpc raft.RPC) bool {
	select {
	case t.passed <- rpc:
		return true
	case <-t.closed:
		return false
	}
}

// SetHeartbeatHandler makes heartbeats end with the node. The library takes them on the connection's own
// goroutine, which knows nothing of a shutdown and would write to a log that is closed.
func (t *transport) SetHeartbeatHandler(take func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.beat.RLock()
		defer t.beat.RUnlock()
		if t.ended {
			rpc.Respond(nil, raft.ErrRaftShutdown)
			return
		}
		if t.stuck() {
			rpc.Respond(nil, errDiskHangs) // the library would wait for the disk here, once more with every heartbeat
			return
		}
		take(rpc)
	})
}

// Close ends the transport; when it returns, no heartbeat is taken any more.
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

// await waits until a heartbeat to the member is answered, or this node leads no more.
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
