package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/shadow"
	"github.com/pollux-ha/pollux/replica/store"
)

// Disks is the part of replica/store that a Side uses.
type Disks interface {
	Sizes() []uint64
	BeginResync(raftstate.Term) error
	MarkOutdated(raftstate.Term) error
	Reserve(writes []checkpoint.DiskWrite, syncing bool) (store.Reservation, error)
	Cancel(store.Reservation)
	Commit(r store.Reservation, t raftstate.Term, e raftstate.Epoch, syncing bool)
	Durable() raftstate.Epoch
	Refuses() error
	ReadCommitted(disk int, offset int64, n int) (wait func() ([]byte, error))
	Compare(disk int, sums []checkpoint.BlockSum) (wait func() (differ, unreadable []checkpoint.BlockRange, err error))
	Digests(remote *checkpoint.DiskChanges, send func(*checkpoint.DiskDigests) error) error
	Connect(send func(checkpoint.Message), closed <-chan struct{})
	Receive(checkpoint.Message)
	Base() checkpoint.BaseID
	TakeBase(checkpoint.BaseID) bool
	Scope(remote *checkpoint.DiskChanges) *store.Scope
}

// Handler is implemented by the process that contains a Side. Propose, HigherTerm and Note must not block. The other
// methods are called sequentially on one of the Side's goroutines, and may block.
type Handler interface {
	// Propose submits a command to Raft through the daemon.
	Propose(raftstate.Command)
	// HigherTerm reports that a peer has named a higher term while this process is the primary.
	HigherTerm(raftstate.Term)
	// Note reports an event.
	Note(kind, text string)

	// Log writes an event log entry durably. The action that it announces takes effect only afterwards.
	Log(kind, text string) error
	// ColdStart boots the guest and hands control to the primary's side. For decided, see Image.Decided.
	ColdStart(a raftstate.Assignment, decided time.Duration) error
	// Activate resumes the image, or boots the guest from the image's disks if the assignment Restarts it. It hands
	// control to the primary's side.
	Activate(raftstate.Assignment, *Image) error
	// BecomeReplica stops what remains of this process's primary role, and returns the image at the final epoch.
	// At a mirrored start the image is only the disks.
	BecomeReplica(raftstate.Assignment) (*Image, error)
	// Suspended saves the guest's memory and state before End. A replica saves the image, and a primary saves its
	// paused guest.
	Suspended(raftstate.Term, *Image) error
	// End stops everything that is still running, discards held output and drains the disks.
	End(how replicafsm.ExitReason, why string)
}

// Config configures a Side.
type Config struct {
	Guest string
	Self  raftstate.ProcessID
	RAM   checkpoint.Base
	Disks Disks
	Store *store.Store // same store as Disks, for pre-seeding and runs; if nil, pre-seeding is refused
	// Machine runs the guest in lockstep mode, with RAM as its image and its disks behind Overlay. If it is nil, the
	// primary must not request a run.
	Machine shadow.Machine
	Overlay *shadow.Overlay
	Handler Handler
	Monitor Monitor // may be nil
	Limits  checkpoint.Limits
	// Boot is the digest of the files that the guest would boot here (checkpoint.BootDigest). It must match the
	// primary's.
	Boot checkpoint.Digest
	// Check verifies that a machine state can be loaded here. It is called before a stream's first complete epoch is
	// acknowledged, because a replica that cannot run the guest must not claim that it can. It may be nil.
	Check func(state []byte) error
	// Admit is like Check, but is called for every complete epoch and must be fast. The guest may have gained a device
	// that is missing here. It may be nil.
	Admit func(state []byte) error
	// Grown is signalled whenever Disks have grown. It is nil if they never do.
	Grown <-chan struct{}

	Silence       time.Duration // how long the stream may be silent before the replica proposes to Raft
	Heartbeat     time.Duration // interval between heartbeats on an idle stream
	RetryInterval time.Duration // interval between retries of a proposal
	// FirstContact is how much longer than Silence the new primary of a switchover has to open its stream.
	FirstContact time.Duration

	// OnStalePrimary is called when a primary with a stale term connects; it may have been running until now.
	// OnStalePrimary may be nil.
	OnStalePrimary func()

	// Priority selects the threads that have priority on this host's CPUs during a sync. If it is nil, all threads that
	// need the CPU on which the sync runs have priority.
	Priority cpuyield.Others

	Clock fencing.Clock // defaults to fencing.Boot
	Log   *zap.Logger   // nil disables logging
}

// Side is the replica's side of a data-plane process. Its methods are safe for concurrent use.
type Side struct {
	cfg     Config
	log     *zap.Logger
	silence *fencing.Silence
	// lastActivity is the time of the last activity on the accepted stream.
	lastActivity atomic.Int64
	fork         atomic.Pointer[fork.Origin] // nil if there is no fork
	preseedErr   atomic.Pointer[error]       // see PreseedSpaceError
	runs         *shadow.Runner
	memory       reclaimer
	disksOnly    bool          // the memory has been released; same access rules as image
	stash        *time.Timer   // calls stashRunWrites
	saving       chan struct{} // a lock, held while a run's writes are passed to the store

	current         atomic.Pointer[session] // the accepted stream, or nil
	unreliableUntil atomic.Int64            // see noteOutage

	mu            sync.Mutex
	core          *replicafsm.Core
	sessions      map[replicafsm.Conn]*session
	conns         replicafsm.Conn
	retry         *time.Timer     // runs while a proposal needs to be retried
	delay         *time.Timer     // timer for replicafsm.Delay; nil before the first
	newlyLost     map[uint32]bool // lost pages of the image that the session has not yet picked up
	image         *Image          // accessed only by the session that owns it, or by jobs on work
	saveErr       error           // error from replicafsm.Save; accessed only by jobs on work
	outputSession *session        // the session named by the last replicafsm.ReportOutput
	closed        bool
	draining      bool // see Drain
	progress      progress

	work    chan func() // jobs that may block, run in order
	pending int         // number of unfinished jobs
	idle    *sync.Cond  // signalled when a job finishes or an assignment is applied
	quit    chan struct{}
	running sync.WaitGroup
}

// New creates a Side and starts its goroutines. Close stops them.
func New(cfg Config) *Side {
	if cfg.Clock == nil {
		cfg.Clock = fencing.Boot
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	s := &Side{
		cfg: cfg, log: cfg.Log,
		silence:  fencing.NewSilence(),
		core:     replicafsm.New(cfg.Guest, cfg.Self),
		sessions: map[replicafsm.Conn]*session{},
		image:    &Image{},
		saving:   make(chan struct{}, 1),
		work:     make(chan func(), 64),
		quit:     make(chan struct{}),
	}
	s.idle = sync.NewCond(&s.mu)
	s.runs, s.memory.ram = s.newRunner(), cfg.RAM
	s.retry = time.AfterFunc(time.Hour, func() { s.Step(replicafsm.Retry{}) })
	s.retry.Stop()
	s.stash = time.AfterFunc(time.Hour, s.stashRunWrites)
	s.stash.Stop()
	s.running.Go(s.worker)
	s.running.Go(s.watch)
	return s
}

// Close aborts all streams and stops the Side's goroutines. Later events are ignored.
func (s *Side) Close() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.closed = true
	s.dropFork(errNoReplica)
	s.stopDelay()
	s.retry.Stop()
	s.stash.Stop()
	for _, x := range s.sessions {
		x.abort()
	}
	close(s.quit)
	s.idle.Broadcast()
	s.mu.Unlock()
	s.runs.Close()
	s.running.Wait()
	s.runs.Wait()
}

// State returns the state machine's state and the latest acknowledged epoch, for status reports and tests.
func (s *Side) State() (state replicafsm.State, acked raftstate.Epoch, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	acked, complete = s.core.Acked()
	return s.core.State(), acked, complete
}

// PendingProposal returns the pending Raft proposal, if any.
func (s *Side) PendingProposal() (raftstate.Command, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.PendingProposal()
}

// Step passes an event to the state machine and performs the resulting actions.
func (s *Side) Step(e replicafsm.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.step(e)
}

// step is like Step, but the caller must hold s.mu.
func (s *Side) step(e replicafsm.Event) {
	if s.closed || s.draining {
		return
	}
	switch e.(type) {
	case replicafsm.Lost, replicafsm.Silent, replicafsm.Applied, replicafsm.Retry: // each may lead to a failover
		s.core.SetImpaired(s.impaired())
	}
	before := s.core.State()
	for _, a := range s.core.Step(e) {
		s.perform(a)
	}
	if _, ok := e.(replicafsm.Applied); ok {
		s.idle.Broadcast() // a stream may be waiting in awaitTerm
	}
	if after := s.core.State(); after != before {
		s.dropFork(forkDropReason(after))
		if s.core.AwaitsBoot() {
			a, _ := s.core.Assignment()
			s.enqueue(func() { s.markEarly(a.PrimaryTerm) })
		}
		s.log.Info("role", zap.String("from", string(before)), zap.String("to", string(after)))
	}
}

// perform executes or starts an action. The caller must hold s.mu, so perform must not block.
func (s *Side) perform(a replicafsm.Action) {
	switch a := a.(type) {
	case replicafsm.Prepare:
		s.progress.reportedRun = 0 // the disks are about to be overwritten
		s.grantImage(a.Conn)
		s.deliver(a.Conn, a)
	case replicafsm.Welcome:
		s.grantImage(a.Conn)
		s.deliver(a.Conn, a)
	case replicafsm.Refuse:
		s.deliver(a.Conn, a)
	case replicafsm.Ack:
		s.deliver(a.Conn, a)
	case replicafsm.CommitUnacked:
		s.deliver(a.Conn, a)
	case replicafsm.ReportOutput:
		s.outputSession = s.sessions[a.Conn]
	case replicafsm.Halt:
		s.runs.Halt(a.Run)
		s.stash.Reset(stashAfter)
	case replicafsm.Defer: // the session waits for the Ack, CommitUnacked or Drop that follows
	case replicafsm.Drop:
		s.deliver(a.Conn, a)
	case replicafsm.Close:
		if x := s.sessions[a.Conn]; x != nil {
			s.log.Info("stream closed", zap.Uint64("conn", uint64(a.Conn)), zap.String("why", a.Why))
			if a.Reset {
				_ = socket.ResetOnClose(x.conn) // on error, the connection is closed normally
			}
			x.abort()
		}
	case replicafsm.Propose:
		s.cfg.Handler.Propose(a.Command)
	case replicafsm.RetryLater:
		s.retry.Reset(s.cfg.RetryInterval)
	case replicafsm.Arm:
		limit, grace := s.cfg.Silence, time.Duration(0)
		if a.FirstContact {
			grace = s.cfg.FirstContact
		}
		if s.core.State() == replicafsm.Syncing {
			// No output is held and no failover is possible yet. Timing out a busy primary would only cause everything
			// to be copied again.
			limit *= ipc.SyncSilenceFactor
		}
		s.silence.Arm(s.cfg.Clock(), limit, grace)
	case replicafsm.Delay:
		s.startDelay(a)
	case replicafsm.Disarm:
		s.silence.Disarm()
	case replicafsm.HigherTerm:
		s.cfg.Handler.HigherTerm(a.Term)
	case replicafsm.Note:
		s.cfg.Handler.Note(a.Kind, a.Text)
	case replicafsm.Outdated:
		s.enqueue(func() {
			if err := s.cfg.Disks.MarkOutdated(a.Term); err != nil {
				s.cfg.Handler.Note("disk-mark-failed", err.Error())
			}
		})
	case replicafsm.ColdStart:
		decided := s.cfg.Clock()
		s.enqueue(func() {
			if s.activating() {
				s.keepMemory()
				s.started(s.cfg.Handler.ColdStart(a.Assignment, decided))
			}
		})
	case replicafsm.Activate:
		decided := s.cfg.Clock()
		s.enqueue(func() {
			s.waitSessions(0)
			if !s.activating() {
				return
			}
			s.image.Decided = decided
			if s.image.Epoch != a.From {
				s.Step(replicafsm.Failed{Err: fmt.Sprintf("the image is at epoch %d, %d was acknowledged", s.image.Epoch, a.From)})
				return
			}
			err := s.mergeRun(a.Run)
			if err == nil && a.Restart {
				err = s.clearMemory()
			}
			s.keepMemory()
			if err == nil {
				err = s.cfg.Handler.Activate(a.Assignment, s.image)
			}
			s.started(err)
		})
	case replicafsm.BecomeReplica:
		s.lastActivity.Store(0) // the time spent as primary was not an outage
		s.enqueue(func() {
			image, err := s.cfg.Handler.BecomeReplica(a.Assignment)
			if err == nil && image.Epoch != a.Base {
				err = fmt.Errorf("the final epoch here is %d, the switchover names %d", image.Epoch, a.Base)
			}
			if err != nil {
				s.Step(replicafsm.Failed{Err: "become the replica: " + err.Error()})
				return
			}
			s.image = image
		})
	case replicafsm.Save:
		s.progress.reportedRun = 0 // the disks must match the saved memory
		s.enqueue(func() {
			s.waitSessions(0)
			if s.saveErr = s.runs.Drop(); s.saveErr == nil {
				s.saveErr = s.cfg.Handler.Suspended(a.Term, s.image)
			}
		})
	case replicafsm.End:
		s.enqueue(func() {
			s.waitSessions(0)
			if s.saveErr != nil {
				a.How, a.Why = replicafsm.EndFailed, "save the guest's memory: "+s.saveErr.Error()
			}
			s.cfg.Handler.End(a.How, a.Why)
		})
	}
}

// activating reports whether the decision to activate still stands. An exiting process must not start the guest.
func (s *Side) activating() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.State() == replicafsm.Activating
}

func (s *Side) started(err error) {
	if err != nil {
		s.Step(replicafsm.Failed{Err: err.Error()})
		return
	}
	s.Step(replicafsm.Activated{})
}

// grantImage grants the session access to the image. The caller must hold s.mu.
func (s *Side) grantImage(c replicafsm.Conn) {
	if x := s.sessions[c]; x != nil {
		x.owns = true
	}
}

// deliver delivers a decision to the session that awaits it. A session has at most one request outstanding, so the channel
// has space, unless the session is ending and no longer reads it. The caller must hold s.mu.
func (s *Side) deliver(c replicafsm.Conn, a replicafsm.Action) {
	if x := s.sessions[c]; x != nil {
		select {
		case x.decision <- a:
		default:
		}
	}
}

// enqueue queues fn to run after all previously queued jobs. The caller must hold s.mu.
func (s *Side) enqueue(fn func()) {
	s.pending++
	select {
	case s.work <- fn:
	default:
		// The queue is full: assignments are arriving faster than disk markers can be written.
		s.running.Go(func() {
			select {
			case s.work <- fn:
			case <-s.quit:
			}
		})
	}
}

func (s *Side) worker() {
	for {
		select {
		case fn := <-s.work:
			fn()
			s.mu.Lock()
			s.pending--
			s.idle.Broadcast()
			s.mu.Unlock()
		case <-s.quit:
			return
		}
	}
}

// awaitTerm waits up to termWait for the local Raft log to reach a stream's term. The state machine learns
// immediately that the term exists.
func (s *Side) awaitTerm(x *session, t raftstate.Term) {
	s.Step(replicafsm.TermReported{Term: t})
	end := time.Now().Add(termWait)
	defer time.AfterFunc(termWait, func() {
		s.mu.Lock() // or the wakeup could fall between the check below and Wait
		defer s.mu.Unlock()
		s.idle.Broadcast()
	}).Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closed && !x.aborted() && time.Now().Before(end) {
		if a, ok := s.core.Assignment(); ok && a.Term >= t {
			return
		}
		s.idle.Wait()
	}
}

// waitIdle waits for all queued jobs, which may use the image. It returns false if x must end instead.
func (s *Side) waitIdle(x *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.pending > 0 && !s.closed && !x.aborted() {
		s.idle.Wait()
	}
	return !s.closed && !x.aborted()
}

// waitSessions waits for all sessions older than before that may use the image to end. If before is 0, it waits for all
// that may use the image.
func (s *Side) waitSessions(before replicafsm.Conn) {
	s.mu.Lock()
	var wait []*session
	for c, x := range s.sessions {
		if x.owns && (before == 0 || c < before) {
			wait = append(wait, x)
		}
	}
	s.mu.Unlock()
	for _, x := range wait {
		select {
		case <-x.done:
		case <-s.quit:
			return
		}
	}
}

// LastActivity returns the time of the last activity on the accepted stream, on Config.Clock, or 0 if there has been none.
func (s *Side) LastActivity() time.Duration { return time.Duration(s.lastActivity.Load()) }

// recordActivity records activity on the stream.
func (s *Side) recordActivity() {
	now := s.cfg.Clock()
	if last := time.Duration(s.lastActivity.Swap(int64(now))); last != 0 && now-last > s.cfg.Silence {
		s.noteOutage(now)
	}
	s.silence.Reset(now)
}

// watch polls the silence detector several times within the silence limit, and once more when the limit expires.
func (s *Side) watch() {
	interval := fencing.CheckInterval(s.cfg.Silence, s.cfg.Heartbeat)
	t := fencing.NewTicker(s.cfg.Clock, interval, s.cfg.Self.String())
	defer t.Stop()
	expiry := time.NewTimer(time.Hour)
	defer expiry.Stop()
	for {
		select {
		case <-t.C:
			t.Next()
		case <-expiry.C:
		case <-s.quit:
			return
		}
		now := s.cfg.Clock()
		s.discountLocalDelay(now)
		if lossy := s.losingPackets(); s.silence.Check(now) {
			if lossy {
				s.noteOutage(now)
			}
			s.Step(replicafsm.Silent{})
		}
		if left := s.silence.Remaining(now); left > 0 && left < interval {
			expiry.Reset(left + finalCheckDelay)
		}
	}
}

// finalCheckDelay is how long after the silence limit the final check is made.
const finalCheckDelay = 100 * time.Microsecond
