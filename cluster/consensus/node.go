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

// Options is what a node needs.
type Options struct {
	Identity *pki.Identity
	Port     *rpc.Port
	Client   *rpc.Client
	// Self is this member. RaftID and Serial are filled in by Open.
	Self     Member
	Dir      string // of Raft's log
	Timeouts config.Timeouts
	// Found lets the node begin a log where there is none; Founded is called once that has been done.
	Found   bool
	Founded func() error
	// Seeds are asked where Raft's configuration names nobody yet.
	Seeds []pki.Seed
	// Changed is told of every assignment that an applied entry has touched, in the log's order; exists
	// is false when the guest is gone. It must not block.
	Changed func(a raftstate.Assignment, exists bool)
	// Decided, which may be nil, is told of each change of who may run a guest, in the log's order. It must not block.
	Decided func(Decision)
	// Joined is told that the roster has changed. It must not block.
	Joined func()
	// Seated is told that this node, as the leader, has given a member the vote or taken it back; lost: because the
	// member was away for too long. It must not block.
	Seated func(name string, role pki.Role, votes, lost bool)
	// Outcast is told, once, that the cluster goes on without this member: whatever this one decides is void. Its error
	// wraps ErrOutcast. It must not block.
	Outcast func(error)
	// Stalled is told, once, that this node can't do its part any more until it is opened anew. Its error wraps ErrStalled. It must
	// not block.
	Stalled func(error)
	// Reverted is told, by Open, that the log in Dir had gone back in time, and where it is now. Its error wraps ErrReverted.
	Reverted func(why error, aside string)
	// Place says where Dir lies. Another one than at the last start means that it was copied or moved. Empty: that is not looked at.
	Place string
	// Peers are addresses at which an operator says that other members are.
	Peers []string
	// Movable says that this machine may be started elsewhere while it still runs here.
	Movable bool
	// Copied is told that a member runs twice, again and again while it does. It must not block.
	Copied func(name, text string)
	// Ordered is told what operators have had decided through other members that have asked this one. It must not block.
	Ordered func(Order)
	// Pace, where set, sees each write to Raft's log.
	Pace *durable.Pace
	Log  *zap.Logger
}

// Node is this member's part in Raft.
type Node struct {
	o     Options
	raft  *raft.Raft
	store *raftboltdb.BoltStore
	snaps snapshots
	trans *transport
	fsm   *fsm
	log   *zap.Logger
	said  *hearsay            // by other voters
	full  *cached.Value[bool] // there is next to no room for the log

	start Start // this one
	met   met   // starts of others

	nudge chan struct{} // a decision was committed here: let the followers know
	wake  chan struct{} // something has changed that a leader acts upon
	// recheck: certificates may have been revoked.
	recheck chan struct{}
	rose    chan struct{} // the log has what earlier programs refuse
	renewed chan struct{} // this member has something new to register
	notify  chan bool
	outcast sync.Once
	refused refusals
	decided verdicts
	handed  atomic.Bool // a transfer of the leadership was begun, and its end has not been seen
	stalled atomic.Bool
	waits   atomic.Bool // entries wait, and none is committed
	logFull atomic.Bool
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu      sync.Mutex
	current bool // the log has been applied up to where the cluster was after the start
}

const (
	applyQueue     = 256
	snapshotRetain = 2
	trailingLogs   = 4096
	// commitTimeout is how often an idle leader tells followers the commit index: after this time, or up to twice as long. Decisions do not
	// wait for it (tellFollowers).
	commitTimeout = 250 * time.Millisecond
	warmEvery     = 10 * time.Second
)

// Open starts the node.
func Open(o Options) (*Node, error) {
	if o.Changed == nil {
		o.Changed = func(raftstate.Assignment, bool) {}
	}
	if o.Joined == nil {
		o.Joined = func() {}
	}
	if o.Seated == nil {
		o.Seated = func(string, pki.Role, bool, bool) {}
	}
	if o.Outcast == nil {
		o.Outcast = func(error) {}
	}
	if o.Reverted == nil {
		o.Reverted = func(error, string) {}
	}
	if o.Copied == nil {
		o.Copied = func(string, string) {}
	}
	if o.Stalled == nil {
		o.Stalled = func(error) {}
	}
	if o.Pace == nil {
		o.Pace = &durable.Pace{}
	}
	n := &Node{
		o: o, log: o.Log, fsm: newFSM(), full: cached.New(noRoom(o.Dir)),
		nudge: make(chan struct{}, 1), wake: make(chan struct{}, 1), recheck: make(chan struct{}, 1), rose: make(chan struct{}, 1), renewed: make(chan struct{}, 1), notify: make(chan bool, 8),
	}
	n.fsm.changed, n.fsm.decided = o.Changed, o.Decided
	n.fsm.joined = func() { poke(n.wake); poke(n.recheck); o.Joined() }
	n.fsm.rose = func() { poke(n.rose) }
	n.fsm.outdated = func(why error) {
		if !n.stalled.Swap(true) {
			o.Stalled(why)
		}
	}
	if err := n.standing(); err != nil {
		return nil, err
	}
	if err := n.open(); err != nil {
		return nil, fmt.Errorf("start Raft in %s: %w", o.Dir, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.wg.Go(func() { n.tellFollowers(ctx) })
	n.wg.Go(func() { n.lead(ctx) })
	n.wg.Go(func() { n.watchCommits(ctx) })
	n.wg.Go(func() { n.watchSpace(ctx) })
	n.wg.Go(func() { n.register(ctx) })
	n.wg.Go(func() { n.catchUp(ctx) })
	n.wg.Go(func() { n.keepWarm(ctx) })
	n.wg.Go(func() { n.burnBridges(ctx) })
	return n, nil
}

// openKept opens the log, or begins a new one where it has gone back in time.
func (n *Node) openKept() (files, error) {
	kept, err := openFiles(n.o.Dir, n.o.Self.Role, n.o.Self.Name, n.log)
	if err != nil {
		return kept, err
	}
	was, err := n.reverted(kept)
	if was == nil && err == nil {
		return kept, nil
	}
	if err := errors.Join(err, kept.store.Close()); err != nil {
		return files{}, err
	}
	return n.beginAnew(was)
}

// beginAnew puts the log aside, which has gone back in time, and opens an empty one.
func (n *Node) beginAnew(was error) (files, error) {
	aside, err := putAside(n.o.Dir)
	if err != nil {
		// It does not wrap ErrReverted: a new start would come to the same.
		return files{}, fmt.Errorf("%s; the log can't be moved aside: %w; move the contents of %s elsewhere, and this voter rejoins under a new ID", was.Error(), err, n.o.Dir)
	}
	n.log.Error("this member is rejoining", zap.Error(was), zap.String("old_log", aside))
	n.o.Reverted(was, aside)
	return openFiles(n.o.Dir, n.o.Self.Role, n.o.Self.Name, n.log)
}

func (n *Node) open() error {
	kept, err := n.openKept()
	if err != nil {
		return err
	}
	if err := n.begin(); err != nil {
		return errors.Join(err, kept.store.Close())
	}
	if n.said, err = openHearsay(n.o.Dir); err != nil {
		return errors.Join(err, kept.store.Close())
	}
	id, snaps := kept.id, kept.snaps
	n.store, n.snaps = kept.store, kept.snaps
	n.o.Self.RaftID, n.o.Self.Serial, n.o.Self.Version = id, n.o.Identity.Serial(), withLevel(n.o.Self.Version, Level)
	if n.o.Self.Replaces, err = n.o.Identity.Replaces(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if err := n.o.Self.check(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	log := filepath.Join(n.o.Dir, logFile)
	store := paced{n.store, log, n.o.Pace}
	cache, err := raft.NewLogCache(512, store)
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	logger := raftLogger(n.log)
	// One request at a time: the library's pipeline to a follower can block for ever when a term ends, and Shutdown with it.
	n.trans = newTransport(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.o.Port.Raft(max(dialTimeout, n.o.Timeouts.RaftElection.D())), MaxPool: 3, MaxRPCsInFlight: 1, Logger: logger,
		Timeout: max(time.Second, 2*n.o.Timeouts.RaftElection.D()),
	}))
	c := n.config(id)
	c.Logger = logger
	if n.o.Found {
		err := raft.BootstrapCluster(c, cache, store, snaps, n.trans, raft.Configuration{Servers: []raft.Server{{
			ID: raft.ServerID(id), Address: n.o.Self.at(),
		}}})
		if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return errors.Join(fmt.Errorf("create the cluster's log: %w", err), n.trans.Close(), n.store.Close())
		}
	}
	if n.o.Found && n.o.Founded != nil {
		if err := n.o.Founded(); err != nil {
			return errors.Join(err, n.trans.Close(), n.store.Close())
		}
	}
	n.raft, err = raft.NewRaft(c, n.fsm, cache, store, snaps, n.trans)
	if err != nil {
		return errors.Join(n.fsm.why(), err, n.trans.Close(), n.store.Close())
	}
	n.trans.mu.Lock()
	n.trans.leading = func() bool { return n.raft.State() == raft.Leader }
	n.trans.ballot = func(request any) (any, bool) { return Ballot(request, c.LocalID, n.servers()) }
	n.trans.hangs = func() bool { return n.o.Pace.Hangs(log, n.o.Timeouts.RaftElection.D()) }
	n.trans.hand = func(rpc raft.RPC) { Hand(rpc, n.raft, cache, n.trans.give) }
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
	c.NotifyCh = n.notify
	c.NoLegacyTelemetry = true
	return c
}

// at is the member's address as Raft's configuration has it: whoever dials it accepts no other name.
func (m Member) at() raft.ServerAddress {
	return raft.ServerAddress(rpc.At(m.Name, m.ClusterAddress))
}

// Close ends the node. A leader hands its leadership on first, so that nobody has to wait for an election.
func (n *Node) Close() error {
	n.cancel()
	if n.raft.State() == raft.Leader && n.voters() > 1 {
		ctx, cancel := context.WithTimeout(context.Background(), 3*n.o.Timeouts.RaftElection.D()) // the library takes two at most
		defer cancel()
		if err := answer(ctx, n.raft.LeadershipTransfer()); err != nil {
			n.log.Info("leadership could not be transferred", zap.Error(err))
		}
	}
	err := n.raft.Shutdown().Error()
	n.wg.Wait()
	return errors.Join(err, n.trans.Close(), n.store.Close())
}

// answer waits for the library's answer, at most as long as ctx lasts: it forgets those to entries that were about to be
// applied when it was shut down, and that to a transfer of the leadership that it had not begun yet.
func answer(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("no response from Raft: %w", ctx.Err())
	}
}

func (n *Node) voters() int {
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

// Guest returns the assignment that this member's own log has led to.
func (n *Node) Guest(name string) (raftstate.Assignment, bool) { return n.fsm.guest(name) }

// Guests returns all assignments, by name.
func (n *Node) Guests() []raftstate.Assignment {
	shared := n.fsm.guests()
	all := make([]raftstate.Assignment, len(shared))
	for i, a := range shared {
		all[i] = *a
	}
	return all
}

// EachGuest yields all assignments, by name. It is for those who look at them all the time: to copy them costs more than the look. All callers
// get the same ones, and nobody may change them.
func (n *Node) EachGuest() iter.Seq[*raftstate.Assignment] { return slices.Values(n.fsm.guests()) }

// GuestsOf is EachGuest for those that list a host. It costs what that host has, however large the cluster is.
func (n *Node) GuestsOf(host string) iter.Seq[*raftstate.Assignment] {
	return slices.Values(n.fsm.guestsOf(host))
}

// CurrentGuest is Guest for background checks, which must not judge this host by assignments that the log's replay has yet to replace.
// Until the node is Current there is no guest.
func (n *Node) CurrentGuest(name string) (raftstate.Assignment, bool) {
	if !n.Current() {
		return raftstate.Assignment{}, false
	}
	return n.Guest(name)
}

// CurrentGuestsOf is the same for GuestsOf.
func (n *Node) CurrentGuestsOf(host string) iter.Seq[*raftstate.Assignment] {
	if !n.Current() {
		return func(func(*raftstate.Assignment) bool) {}
	}
	return n.GuestsOf(host)
}

// Members returns who belongs to the cluster, by name.
func (n *Node) Members() []Member { return n.fsm.members() }

// Voters are the members by Raft's own configuration, which this one knows before it hears from the cluster: names, roles and
// Raft ids, and nothing else.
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

// Member returns one of Members.
func (n *Node) Member(name string) (Member, bool) { return n.fsm.member(name) }

// Self is this member.
func (n *Node) Self() Member {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.o.Self
}

// Renewed takes up a new certificate: the member registers anew. Until that is committed the cluster goes by the
// old one, and both are good.
func (n *Node) Renewed() error {
	replaces, err := n.o.Identity.Replaces()
	if err != nil {
		return fmt.Errorf("register with the new certificate: %w", err)
	}
	n.mu.Lock()
	n.o.Self.Serial, n.o.Self.Replaces = n.o.Identity.Serial(), replaces
	n.mu.Unlock()
	poke(n.renewed)
	return nil
}

// Revoked are the serial numbers of certificates that count no more.
func (n *Node) Revoked() []string { return n.fsm.revokedSerials() }

// Allowed turns away members whose certificate counts no more, with a word that they may hear.
func (n *Node) Allowed(p pki.Peer) error {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.roster.fate(p)
}

// Current says that this member has once, since its start, had all that the cluster had decided. Before
// that, what it knows may be long past, and nobody is told to act on it.
func (n *Node) Current() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current
}

// Voter is one server of Raft's configuration.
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
	LastTerm uint64 `json:"last_term"` // of the entry Last
	// Decided is the last entry that is in this member's state.
	Decided uint64 `json:"decided"`
	// Leader is the leader's name, and LeaderID its Raft id; empty: none is known.
	Leader   string  `json:"leader"`
	LeaderID string  `json:"leader_id"`
	RaftID   string  `json:"raft_id"`
	Voters   []Voter `json:"voters"` // with those that have no vote
	// NoRoom says that there is next to no room for its log: it must not lead.
	NoRoom bool `json:"no_room,omitempty"`
	// Recalls is how far the asker's log had been committed, as this member remembers.
	Recalls uint64 `json:"recalls,omitempty"`
	// Start is this one of its daemon. Later is one of the asker's that came after the one that asks, LaterIs what has become of
	// that one, and Elsewhere where the asker runs as well.
	Start     Start    `json:"start,omitzero"`
	Later     Start    `json:"later,omitzero"`
	LaterIs   standing `json:"later_is,omitempty"`
	Elsewhere string   `json:"elsewhere,omitempty"`
}

// Name is whose status it is.
func (s Status) Name() string {
	name, _, _ := splitRaftID(s.RaftID)
	return name
}

// logRoom is the least room for a log with which a member may lead, in bytes.
const logRoom = 16 << 20

// noRoom says whether the log is about to have no room. Where that can't be found out the first write will tell.
func noRoom(dir string) func() bool {
	return func() bool {
		var st unix.Statfs_t
		return unix.Statfs(dir, &st) == nil && (st.Bavail*uint64(st.Bsize) < logRoom || st.Files > 0 && st.Ffree == 0)
	}
}

// Status tells how things are.
func (n *Node) Status() Status {
	_, leader := n.raft.LeaderWithID()
	full, _ := n.full.Get()
	s := Status{
		State: n.raft.State().String(), Term: n.raft.CurrentTerm(),
		Applied: n.raft.AppliedIndex(), Commit: n.raft.CommitIndex(), Last: n.raft.LastIndex(), Decided: n.fsm.lastApplied(),
		LeaderID: string(leader), RaftID: n.o.Self.RaftID, NoRoom: full, Start: n.start,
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

// IsLeader says that this node believes to be the leader.
func (n *Node) IsLeader() bool { return n.raft.State() == raft.Leader }

// HasLeader reports that this member is in contact with a leader, or leads.
func (n *Node) HasLeader() bool {
	_, leader := n.raft.LeaderWithID()
	return leader != ""
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// keepWarm keeps a connection to each voter open, so that a proposal in an emergency does not wait for
// a handshake, and cuts off members who have been removed.
func (n *Node) keepWarm(ctx context.Context) {
	t := time.NewTicker(warmEvery)
	defer t.Stop()
	for {
		for _, s := range n.servers() {
			if s.Suffrage == raft.Voter && string(s.ID) != n.o.Self.RaftID {
				n.wg.Go(func() { n.keepInTouch(ctx, string(s.Address)) })
			}
		}
		if err := n.said.save(n.servers(), time.Now()); err != nil {
			n.log.Warn("a rollback of another voter may go undetected", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return
		case <-n.recheck:
			n.o.Port.Recheck()
			n.lookAtOwnFate()
		case <-t.C:
		}
	}
}

// keepInTouch asks another voter how it is, and what it remembers of this one: a machine can be taken back, or copied, while it runs.
func (n *Node) keepInTouch(ctx context.Context, at string) {
	st, err := n.ask(ctx, "raft", at, time.Second)
	if last := n.raft.LastIndex(); err == nil && st.Recalls > last && !n.stalled.Swap(true) {
		if err := n.said.keep(n.o.Self.RaftID, st.Recalls); err != nil {
			n.log.Warn("the check must be repeated at the next start", zap.Error(err))
		}
		n.o.Stalled(fmt.Errorf("%w: it ends with entry %d, and %s knows that entry %d was committed here", ErrReverted, last, at, st.Recalls))
	}
	if err == nil && st.LaterIs == laterRuns && !n.stalled.Swap(true) {
		n.o.Stalled(fmt.Errorf("%w: %s has seen its start number %d, and this is number %d. Switch one of the two off", ErrCopied, at, st.Later.Number, n.start.Number))
	}
}

// WaitApplied waits until this member has applied its log up to an index.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	return n.wait(ctx, func() bool { return n.raft.AppliedIndex() >= index && n.fsm.has(index) })
}

// WaitTerm waits until this member knows a guest in a term, as another member does, and the guest's process here was told. It does not wait for a
// guest that it does not know.
func (n *Node) WaitTerm(ctx context.Context, guest string, term raftstate.Term) error {
	return n.wait(ctx, func() bool { return n.fsm.knows(guest, term) })
}

// wait waits for something that this member's log leads to.
func (n *Node) wait(ctx context.Context, is func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, n.o.Timeouts.Propose.D())
	defer cancel()
	for !is() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * time.Millisecond):
		}
	}
	return nil
}
