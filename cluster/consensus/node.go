package consensus

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/cached"
	"github.com/pollux-ha/pollux/storage/durable"
)

// Options configures a Node.
type Options struct {
	Identity *pki.Identity
	Port     *rpc.Port
	Client   *rpc.Client
	// Self is this member. RaftID and Serial are filled in by Open.
	Self     Member
	Dir      string // directory of the Raft log
	Timeouts config.Timeouts
	// Bootstrap lets the node create a new cluster if it has no log. Bootstrapped is called once that is done.
	Bootstrap    bool
	Bootstrapped func() error
	// Seeds are the members to contact while the Raft configuration is still empty.
	Seeds []pki.Seed
	// Changed is called, in log order, with every assignment that an applied entry has touched. exists is false if the
	// guest was deleted. It must not block.
	Changed func(a raftstate.Assignment, exists bool)
	// Decided, if not nil, is called in log order for each change of who may run a guest. It must not block.
	Decided func(Decision)
	// MembershipChanged is called when the membership has changed. It must not block.
	MembershipChanged func()
	// SuffrageChanged is called when this node, as the leader, has promoted a member to voter or demoted it. lost is true if the
	// reason is that the member was unavailable for too long. It must not block.
	SuffrageChanged func(name string, role pki.Role, votes, lost bool)
	// Removed is called once if this member was removed from the cluster, which makes all its decisions void. The error
	// wraps ErrRemoved. It must not block.
	Removed func(error)
	// Stalled is called once if this node can't work any more until it is reopened. The error wraps ErrStalled,
	// ErrOutdated, ErrPeerTooOld, ErrReverted or ErrCloned. It must not block.
	Stalled func(error)
	// Reverted is called by Open if the log in Dir was rolled back. why wraps ErrReverted, and aside is where the old
	// log was moved.
	Reverted func(why error, aside string)
	// Location identifies where Dir is stored. If it differs from the last start, the directory was copied or moved. Empty
	// disables this check.
	Location string
	// Peers are addresses of other members, as configured by the operator.
	Peers []string
	// Movable is true if this member may be started elsewhere while it is still running here.
	Movable bool
	// Cloned is called repeatedly while two instances of a member are running. It must not block.
	Cloned func(name, text string)
	// Forwarded is called for each applied operator request that another member has proposed through this one. It must
	// not block.
	Forwarded func(Operation)
	// Pace, if set, monitors each write to the Raft log.
	Pace *durable.LatencyMonitor
	Log  *zap.Logger
}

// Node is this member's Raft node.
type Node struct {
	o           Options
	raft        *raft.Raft
	store       *raftboltdb.BoltStore
	snaps       snapshots
	trans       *transport
	fsm         *fsm
	log         *zap.Logger
	peerCommits *peerCommits        // commit indexes reported by other voters
	lowSpace    *cached.Value[bool] // the log's file system is nearly full

	start      Start      // this start of the daemon
	peerStarts peerStarts // the latest known starts of other members

	committed chan struct{} // an entry was committed here: notify the followers
	wake      chan struct{} // something has changed that the leader must act on
	// recheck signals that certificates may have been revoked.
	recheck        chan struct{}
	floorRaised    chan struct{} // the log now has an entry that older versions reject
	renewed        chan struct{} // this member must register again
	leadership     chan bool
	removal        sync.Once
	verdicts       verdictCache
	transferring   atomic.Bool // a leadership transfer was started and is not known to have ended
	stalled        atomic.Bool
	commitsStalled atomic.Bool // entries are pending and the commit index is not advancing
	logFull        atomic.Bool
	cancel         context.CancelFunc
	wg             sync.WaitGroup

	mu      sync.Mutex
	current bool // the node has caught up with the cluster since it started
}

const (
	applyQueue     = 256
	snapshotRetain = 2
	trailingLogs   = 4096
	// commitTimeout is how often an idle leader sends followers the commit index; the actual interval is up to twice as
	// long. Committed decisions do not wait for it (see notifyFollowers).
	commitTimeout    = 250 * time.Millisecond
	peerPollInterval = 10 * time.Second
)

// Open starts the node.
func Open(o Options) (*Node, error) {
	if o.Changed == nil {
		o.Changed = func(raftstate.Assignment, bool) {}
	}
	if o.MembershipChanged == nil {
		o.MembershipChanged = func() {}
	}
	if o.SuffrageChanged == nil {
		o.SuffrageChanged = func(string, pki.Role, bool, bool) {}
	}
	if o.Removed == nil {
		o.Removed = func(error) {}
	}
	if o.Reverted == nil {
		o.Reverted = func(error, string) {}
	}
	if o.Cloned == nil {
		o.Cloned = func(string, string) {}
	}
	if o.Stalled == nil {
		o.Stalled = func(error) {}
	}
	if o.Pace == nil {
		o.Pace = &durable.LatencyMonitor{}
	}
	n := &Node{
		o: o, log: o.Log, fsm: newFSM(), lowSpace: cached.New(lowSpaceCheck(o.Dir)),
		committed: make(chan struct{}, 1), wake: make(chan struct{}, 1), recheck: make(chan struct{}, 1), floorRaised: make(chan struct{}, 1), renewed: make(chan struct{}, 1), leadership: make(chan bool, 8),
	}
	n.fsm.onChange, n.fsm.onDecision = o.Changed, o.Decided
	n.fsm.onMembershipChange = func() { signal(n.wake); signal(n.recheck); o.MembershipChanged() }
	n.fsm.onFloorRaised = func() { signal(n.floorRaised) }
	n.fsm.onOutdated = n.stall
	if err := n.checkMembership(); err != nil {
		return nil, err
	}
	if err := n.open(); err != nil {
		return nil, fmt.Errorf("start Raft in %s: %w", o.Dir, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.wg.Go(func() { n.notifyFollowers(ctx) })
	n.wg.Go(func() { n.leaderLoop(ctx) })
	n.wg.Go(func() { n.watchCommits(ctx) })
	n.wg.Go(func() { n.watchSpace(ctx) })
	n.wg.Go(func() { n.register(ctx) })
	n.wg.Go(func() { n.catchUp(ctx) })
	n.wg.Go(func() { n.keepConnections(ctx) })
	n.wg.Go(func() { n.preventDowngrade(ctx) })
	return n, nil
}

// openOrResetLog opens the log, or starts a new one if it was rolled back.
func (n *Node) openOrResetLog() (files, error) {
	stored, err := openFiles(n.o.Dir, n.o.Self.Role, n.o.Self.Name, n.log)
	if err != nil {
		return stored, err
	}
	reverted, err := n.checkReverted(stored)
	if reverted == nil && err == nil {
		return stored, nil
	}
	if err := errors.Join(err, stored.store.Close()); err != nil {
		return files{}, err
	}
	return n.resetLog(reverted)
}

// resetLog moves a rolled-back log aside and opens an empty one.
func (n *Node) resetLog(reverted error) (files, error) {
	aside, err := moveAside(n.o.Dir)
	if err != nil {
		// Do not wrap ErrReverted: a restart would fail in the same way.
		return files{}, fmt.Errorf("%s; the log can't be moved aside: %w; move the contents of %s elsewhere, and this voter rejoins under a new ID", reverted.Error(), err, n.o.Dir)
	}
	n.log.Error("this member is rejoining", zap.Error(reverted), zap.String("old_log", aside))
	n.o.Reverted(reverted, aside)
	return openFiles(n.o.Dir, n.o.Self.Role, n.o.Self.Name, n.log)
}

func (n *Node) open() error {
	stored, err := n.openOrResetLog()
	if err != nil {
		return err
	}
	if err := n.recordStart(); err != nil {
		return errors.Join(err, stored.store.Close())
	}
	if n.peerCommits, err = openPeerCommits(n.o.Dir); err != nil {
		return errors.Join(err, stored.store.Close())
	}
	id, snaps := stored.id, stored.snaps
	n.store, n.snaps = stored.store, stored.snaps
	n.o.Self.RaftID, n.o.Self.Serial, n.o.Self.Version = id, n.o.Identity.Serial(), withLevel(n.o.Self.Version, Level)
	if n.o.Self.Replaces, err = n.o.Identity.Replaces(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if err := n.o.Self.check(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	log := filepath.Join(n.o.Dir, logFile)
	store := monitoredStore{n.store, log, n.o.Pace}
	cache, err := raft.NewLogCache(512, store)
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	logger := raftLogger(n.log)
	// Allow only one request in flight. The library's pipeline to a follower can block forever when a term ends, which
	// also blocks Shutdown.
	n.trans = newTransport(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.o.Port.Raft(max(dialTimeout, n.o.Timeouts.RaftElection.D())), MaxPool: 3, MaxRPCsInFlight: 1, Logger: logger,
		Timeout: max(time.Second, 2*n.o.Timeouts.RaftElection.D()),
	}))
	c := n.config(id)
	c.Logger = logger
	if n.o.Bootstrap {
		err := raft.BootstrapCluster(c, cache, store, snaps, n.trans, raft.Configuration{Servers: []raft.Server{{
			ID: raft.ServerID(id), Address: n.o.Self.raftAddress(),
		}}})
		if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return errors.Join(fmt.Errorf("create the cluster's log: %w", err), n.trans.Close(), n.store.Close())
		}
	}
	if n.o.Bootstrap && n.o.Bootstrapped != nil {
		if err := n.o.Bootstrapped(); err != nil {
			return errors.Join(err, n.trans.Close(), n.store.Close())
		}
	}
	n.raft, err = raft.NewRaft(c, n.fsm, cache, store, snaps, n.trans)
	if err != nil {
		return errors.Join(n.fsm.haltError(), err, n.trans.Close(), n.store.Close())
	}
	n.trans.mu.Lock()
	n.trans.isLeader = func() bool { return n.raft.State() == raft.Leader }
	n.trans.filterVote = func(request any) (any, bool) { return FilterVoteRequest(request, c.LocalID, n.servers()) }
	n.trans.logStalled = func() bool { return n.o.Pace.Hangs(log, n.o.Timeouts.RaftElection.D()) }
	n.trans.dispatch = func(rpc raft.RPC) { DispatchRPC(rpc, n.raft, cache, n.trans.deliver) }
	n.trans.mu.Unlock()
	return nil
}

func (n *Node) config(id string) *raft.Config {
	t := n.o.Timeouts
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout = t.RaftHeartbeat.D()
	c.ElectionTimeout = t.RaftElection.D()
	c.LeaderLeaseTimeout = t.RaftLease.D()
	c.CommitTimeout = commitTimeout
	c.TrailingLogs = trailingLogs
	c.SnapshotThreshold = 2 * trailingLogs
	c.PreVoteDisabled = false
	c.ShutdownOnRemove = false
	c.NotifyCh = n.leadership
	c.NoLegacyTelemetry = true
	return c
}

// raftAddress returns the member's address as stored in the Raft configuration. It includes the member's name, and a dialer
// accepts no peer with another name.
func (m Member) raftAddress() raft.ServerAddress {
	return raft.ServerAddress(rpc.At(m.Name, m.ClusterAddress))
}

// Close shuts the node down. A leader first transfers leadership, so that the cluster need not wait for an election.
func (n *Node) Close() error {
	n.cancel()
	if n.raft.State() == raft.Leader && n.voterCount() > 1 {
		// The library needs at most two election timeouts.
		ctx, cancel := context.WithTimeout(context.Background(), 3*n.o.Timeouts.RaftElection.D())
		defer cancel()
		if err := awaitFuture(ctx, n.raft.LeadershipTransfer()); err != nil {
			n.log.Info("leadership could not be transferred", zap.Error(err))
		}
	}
	err := n.raft.Shutdown().Error()
	n.wg.Wait()
	return errors.Join(err, n.trans.Close(), n.store.Close())
}

// awaitFuture waits for a future until ctx is done. On shutdown, the library never resolves the futures of entries that were
// about to be applied, or of a leadership transfer that it had not started.
func awaitFuture(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("no response from Raft: %w", ctx.Err())
	}
}

func (n *Node) voterCount() int {
	count := 0
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

func (n *Node) servers() []raft.Server {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// Guest returns a guest's assignment from this member's local state.
func (n *Node) Guest(name string) (raftstate.Assignment, bool) { return n.fsm.guest(name) }

// Guests returns all assignments, sorted by name.
func (n *Node) Guests() []raftstate.Assignment {
	shared := n.fsm.guests()
	all := make([]raftstate.Assignment, len(shared))
	for i, a := range shared {
		all[i] = *a
	}
	return all
}

// EachGuest yields all assignments, sorted by name. It is for frequent readers, for which copying would cost more than
// reading. The assignments are shared between all callers and must not be modified.
func (n *Node) EachGuest() iter.Seq[*raftstate.Assignment] { return slices.Values(n.fsm.guests()) }

// GuestsOf is like EachGuest, but yields only the guests whose spec lists host. Its cost depends on that host's guests,
// not on the size of the cluster.
func (n *Node) GuestsOf(host string) iter.Seq[*raftstate.Assignment] {
	return slices.Values(n.fsm.guestsOf(host))
}

// CurrentGuest is like Guest, but finds no guest until the node is Current. It is for background checks, which must not
// evaluate this host against stale assignments while the log is being replayed.
func (n *Node) CurrentGuest(name string) (raftstate.Assignment, bool) {
	if !n.Current() {
		return raftstate.Assignment{}, false
	}
	return n.Guest(name)
}

// CurrentGuestsOf is like GuestsOf, but yields nothing until the node is Current.
func (n *Node) CurrentGuestsOf(host string) iter.Seq[*raftstate.Assignment] {
	if !n.Current() {
		return func(func(*raftstate.Assignment) bool) {}
	}
	return n.GuestsOf(host)
}

// Members returns the cluster's members, sorted by name.
func (n *Node) Members() []Member { return n.fsm.members() }

// Voters returns the servers in the Raft configuration, which is available before this member has contacted the
// cluster. Only Name, Role and RaftID are set.
func (n *Node) Voters() []Member {
	var all []Member
	for _, v := range n.servers() {
		if name, role, ok := splitRaftID(string(v.ID)); ok {
			all = append(all, Member{Name: name, Role: role, RaftID: string(v.ID)})
		}
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Member returns the member with the given name.
func (n *Node) Member(name string) (Member, bool) { return n.fsm.member(name) }

// Self returns this member.
func (n *Node) Self() Member {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.o.Self
}

// Renewed makes the member register again with its new certificate. Until that is committed the cluster lists the old
// certificate, and both are valid.
func (n *Node) Renewed() error {
	replaces, err := n.o.Identity.Replaces()
	if err != nil {
		return fmt.Errorf("register with the new certificate: %w", err)
	}
	n.mu.Lock()
	n.o.Self.Serial, n.o.Self.Replaces = n.o.Identity.Serial(), replaces
	n.mu.Unlock()
	signal(n.renewed)
	return nil
}

// Revoked returns the serial numbers of revoked certificates.
func (n *Node) Revoked() []string { return n.fsm.revokedSerials() }

// Allowed returns an error if the peer's certificate is revoked. The error is safe to send to the peer.
func (n *Node) Allowed(p pki.Peer) error {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.membership.checkCertificate(p)
}

// Current reports whether this member has caught up with the cluster at least once since it started. Before that its
// state may be very stale, and is not sent to any process.
func (n *Node) Current() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current
}

// Voter is one server in the Raft configuration.
type Voter struct {
	Name   string `json:"name"`
	RaftID string `json:"raft_id"`
	Voter  bool   `json:"voter"`
	Leader bool   `json:"leader"`
}

// Status is the node's view of Raft.
type Status struct {
	State    string `json:"state"` // "Leader", "Follower", "Candidate", "Shutdown"
	Term     uint64 `json:"term"`
	Applied  uint64 `json:"applied"`
	Commit   uint64 `json:"commit"`
	Last     uint64 `json:"last"`
	LastTerm uint64 `json:"last_term"` // term of the entry at Last
	// Decided is the index of the last entry applied to this member's state machine.
	Decided uint64 `json:"decided"`
	// Leader is the leader's name, and LeaderID its Raft ID. Both are empty if no leader is known.
	Leader   string  `json:"leader"`
	LeaderID string  `json:"leader_id"`
	RaftID   string  `json:"raft_id"`
	Voters   []Voter `json:"voters"` // includes non-voters
	// NoRoom is true if the log's file system is nearly full. The member must not become the leader then.
	NoRoom bool `json:"no_room,omitempty"`
	// Recalls is the highest commit index that this member remembers the caller reporting.
	Recalls uint64 `json:"recalls,omitempty"`
	// Start identifies this start of the responding daemon. Later is a start of the calling member that is newer than
	// the caller's own, and LaterIs is whether that instance is still running. Elsewhere is another address at which
	// the calling member is also running.
	Start     Start           `json:"start,omitzero"`
	Later     Start           `json:"later,omitzero"`
	LaterIs   laterStartState `json:"later_is,omitempty"`
	Elsewhere string          `json:"elsewhere,omitempty"`
	// Level is the level of the responding binary. Until level 6: 0.
	Level int `json:"level,omitempty"`
}

// Name returns the name of the member that reported the status.
func (s Status) Name() string {
	name, _, _ := splitRaftID(s.RaftID)
	return name
}

// minLogSpace is the free space, in bytes, that a member needs for its log in order to lead.
const minLogSpace = 16 << 20

// lowSpaceCheck returns a function that reports whether dir's file system is nearly out of space or has no free inodes. If
// statfs fails it reports false, and the next write will reveal any problem.
func lowSpaceCheck(dir string) func() bool {
	return func() bool {
		var st unix.Statfs_t
		return unix.Statfs(dir, &st) == nil && (st.Bavail*uint64(st.Bsize) < minLogSpace || st.Files > 0 && st.Ffree == 0)
	}
}

// Status returns the node's current Raft status.
func (n *Node) Status() Status {
	_, leader := n.raft.LeaderWithID()
	full, _ := n.lowSpace.Get()
	s := Status{
		State: n.raft.State().String(), Term: n.raft.CurrentTerm(),
		Applied: n.raft.AppliedIndex(), Commit: n.raft.CommitIndex(), Last: n.raft.LastIndex(), Decided: n.fsm.lastApplied(),
		LeaderID: string(leader), RaftID: n.o.Self.RaftID, NoRoom: full, Start: n.start, Level: Level,
	}
	s.Leader, _, _ = splitRaftID(s.LeaderID)
	stats := n.raft.Stats()
	for _, key := range []string{"last_log_term", "last_snapshot_term"} {
		if term, err := strconv.ParseUint(stats[key], 10, 64); err == nil {
			s.LastTerm = max(s.LastTerm, term)
		}
	}
	for _, v := range n.servers() {
		name, _, _ := splitRaftID(string(v.ID))
		s.Voters = append(s.Voters, Voter{Name: name, RaftID: string(v.ID), Voter: v.Suffrage == raft.Voter, Leader: v.ID == leader})
	}
	return s
}

// IsLeader reports whether this node believes that it is the leader.
func (n *Node) IsLeader() bool { return n.raft.State() == raft.Leader }

// HasLeader reports whether this member is the leader or is in contact with one.
func (n *Node) HasLeader() bool {
	_, leader := n.raft.LeaderWithID()
	return leader != ""
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// keepConnections keeps a connection to each voter open, so that an urgent proposal does not wait for a handshake. It also
// disconnects members that have been removed.
func (n *Node) keepConnections(ctx context.Context) {
	t := time.NewTicker(peerPollInterval)
	defer t.Stop()
	for {
		for _, s := range n.servers() {
			if s.Suffrage == raft.Voter && string(s.ID) != n.o.Self.RaftID {
				n.wg.Go(func() { n.pollVoter(ctx, string(s.Address)) })
			}
		}
		if err := n.peerCommits.save(n.servers(), time.Now()); err != nil {
			n.log.Warn("a rollback of another voter may go undetected", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return
		case <-n.recheck:
			n.o.Port.Recheck()
			n.checkOwnCertificate()
		case <-t.C:
		}
	}
}

// pollVoter asks another voter for its status and for what it remembers about this member. This detects that the
// member was rolled back or cloned while running.
func (n *Node) pollVoter(ctx context.Context, at string) {
	st, err := n.fetchStatus(ctx, "raft", at, time.Second)
	if last := n.raft.LastIndex(); err == nil && st.Recalls > last && !n.stalled.Swap(true) {
		if err := n.peerCommits.saveOwn(n.o.Self.RaftID, st.Recalls); err != nil {
			n.log.Warn("the check must be repeated at the next start", zap.Error(err))
		}
		n.o.Stalled(fmt.Errorf("%w: it ends with entry %d, and %s knows that entry %d was committed here", ErrReverted, last, at, st.Recalls))
	}
	if err == nil && st.LaterIs == laterRunning {
		n.stall(fmt.Errorf("%w: %s has seen its start number %d, and this is number %d. Switch one of the two off", ErrCloned, at, st.Later.Number, n.start.Number))
	}
}

// WaitApplied waits until this member has applied its log up to an index.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	return n.wait(ctx, func() bool { return n.raft.AppliedIndex() >= index && n.fsm.hasApplied(index) })
}

// WaitTerm waits until this member has caught up to a guest's term, as seen by another member, and has notified the
// guest's local process. It returns immediately for an unknown guest.
func (n *Node) WaitTerm(ctx context.Context, guest string, term raftstate.Term) error {
	return n.wait(ctx, func() bool { return n.fsm.reachedTerm(guest, term) })
}

// wait polls until a condition on the applied state holds, for at most the proposal timeout.
func (n *Node) wait(ctx context.Context, cond func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, n.o.Timeouts.Propose.D())
	defer cancel()
	for !cond() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * time.Millisecond):
		}
	}
	return nil
}
