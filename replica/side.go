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

// Disks is what a Side needs of replica/store.
type Disks interface {
	Sizes() []uint64
	BeginResync(raftstate.Term) error
	MarkOutdated(raftstate.Term) error
	Reserve(writes []checkpoint.DiskWrite, syncing bool) (store.Reservation, error)
	Cancel(store.Reservation)
	Commit(r store.Reservation, t raftstate.Term, e raftstate.Epoch, syncing bool)
	Durable() raftstate.Epoch
	Refuses() error
	Look(disk int, offset int64, n int) (wait func() ([]byte, error))
	Compare(disk int, sums []checkpoint.BlockSum) (wait func() (differ, unreadable []checkpoint.BlockRange, err error))
	Digests(there *checkpoint.DiskChanges, send func(*checkpoint.DiskDigests) error) error
	Connect(send func(checkpoint.Message), closed <-chan struct{})
	Receive(checkpoint.Message)
	Base() checkpoint.BaseID
	TakeBase(checkpoint.BaseID) bool
	Scope(there *checkpoint.DiskChanges) *store.Scope
}

// Handler is the process around a Side. Propose, Heard and Note return at once; the other methods run
// one after the other on a goroutine of the Side's, and may take their time.
type Handler interface {
	// Propose puts a question to Raft, through the daemon.
	Propose(raftstate.Command)
	// Heard says that somebody spoke of a higher term while this process is the primary.
	Heard(raftstate.Term)
	// Note is something that happened.
	Note(kind, text string)

	// Log makes a line of the event log durable. What the line announces takes effect only after that.
	Log(kind, text string) error
	// ColdStart boots the guest. Afterwards the primary's side decides. decided is as in Image.
	ColdStart(a raftstate.Assignment, decided time.Duration) error
	// Activate makes the image run, or boots the guest from the image's disks if the assignment Restarts it. Afterwards the primary's side decides.
	Activate(raftstate.Assignment, *Image) error
	// TakeReplica stops what is left of the primary that this process was, and returns the image as of
	// the final epoch.
	TakeReplica(raftstate.Assignment) (*Image, error)
	// Suspended saves the guest's memory and state before End: the image, or what the primary that this process is has stood still with.
	Suspended(raftstate.Term, *Image) error
	// End stops everything that still runs, drops what is held, and drains the disks.
	End(how replicafsm.Ending, why string)
}

// Config makes a Side.
type Config struct {
	Guest string
	Self  raftstate.ProcessID
	RAM   checkpoint.Base
	Disks Disks
	Store *store.Store // the same, for a copy ahead and for runs; nil: no copy ahead is taken
	// Machine runs the guest in lockstep, on disks under Overlay, and RAM is its image; nil: no primary may ask for that.
	Machine shadow.Machine
	Overlay *shadow.Overlay
	Handler Handler
	Monitor Monitor // may be nil
	Limits  checkpoint.Limits
	// Boot is the digest of what the guest would boot from here (checkpoint.BootDigest): it must be the primary's.
	Boot checkpoint.Digest
	// Check proves that a machine state can be loaded here, before the first whole epoch of a stream
	// is acknowledged: a replica that can't run the guest must not say that it could. May be nil.
	Check func(state []byte) error
	// Admit is the same for each whole epoch, and has to be quick: the guest may have got a device that is not here. May be nil.
	Admit func(state []byte) error
	// Grown has a token whenever Disks have become larger. Nil: they never do.
	Grown <-chan struct{}

	Silence   time.Duration // on the stream, until it asks Raft
	Heartbeat time.Duration // between signs of life on an idle stream
	AskAgain  time.Duration // between repetitions of a question
	// FirstContact is how much longer than Silence the new primary of a switchover has to open its stream.
	FirstContact time.Duration

	// Outdated is called when a primary calls whose term is over: it may have run until now. It may be nil.
	Outdated func()

	// First are the threads that come first on this host's processors while the image is being filled. Nil: all threads
	// that need the processor on which this work runs.
	First cpuyield.Others

	Clock fencing.Clock // nil: fencing.Boot
	Log   *zap.Logger   // nil: none
}

// Side is the replica's side of a process. Its methods are safe from any goroutine.
type Side struct {
	cfg     Config
	log     *zap.Logger
	silence *fencing.Silence
	// streamHeard is when the accepted stream last gave a sign of life.
	streamHeard atomic.Int64
	fork        atomic.Pointer[fork.Origin] // nil: there is none
	full        atomic.Pointer[error]       // see Full
	runs        *shadow.Runner
	memory      reclaimer
	disksOnly   bool          // the memory has been given up; used like image
	stash       *time.Timer   // calls stashRunWrites
	saving      chan struct{} // a lock, held while a run's writes are passed to the store

	current         atomic.Pointer[session] // the accepted stream; nil: there is none
	unreliableUntil atomic.Int64            // see noteOutage

	mu       sync.Mutex
	core     *replicafsm.Core
	sessions map[replicafsm.Conn]*session
	conns    replicafsm.Conn
	again    *time.Timer     // runs while there is a question to repeat
	delay    *time.Timer     // of replicafsm.Delay; nil: there was none
	losing   map[uint32]bool // pages of the image that were lost, and that the session does not know of yet
	image    *Image          // used by the one session that owns it, or by work
	unsaved  error           // why replicafsm.Save has failed; used by work
	listener *session        // that replicafsm.Say has named last
	closed   bool
	draining bool // see Drain
	progress progress

	work    chan func() // jobs that may take their time, in order
	pending int         // jobs that have not ended
	idle    *sync.Cond  // work is done, an assignment has been applied
	quit    chan struct{}
	running sync.WaitGroup
}

// New makes a Side and starts its goroutines. Close ends them.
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
	s.again = time.AfterFunc(time.Hour, func() { s.Step(replicafsm.Again{}) })
	s.again.Stop()
	s.stash = time.AfterFunc(time.Hour, s.stashRunWrites)
	s.stash.Stop()
	s.running.Go(s.worker)
	s.running.Go(s.watch)
	return s
}

// Close drops all streams and ends the Side's goroutines. Nothing is decided any more.
func (s *Side) Close() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.closed = true
	s.dropFork(errNoReplica)
	s.stopDelay()
	s.again.Stop()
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

// State is where the state machine is, for status and tests.
func (s *Side) State() (state replicafsm.State, acked raftstate.Epoch, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	acked, complete = s.core.Acked()
	return s.core.State(), acked, complete
}

// Asking is the open question to Raft, if there is one.
func (s *Side) Asking() (raftstate.Command, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Asking()
}

// Step gives the state machine an event and does what it says.
func (s *Side) Step(e replicafsm.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.step(e)
}

// step is Step with s.mu held.
func (s *Side) step(e replicafsm.Event) {
	if s.closed || s.draining {
		return
	}
	switch e.(type) {
	case replicafsm.Lost, replicafsm.Silent, replicafsm.Applied, replicafsm.Again: // each may lead to a failover
		s.core.SetImpaired(s.impaired())
	}
	before := s.core.State()
	for _, a := range s.core.Step(e) {
		s.do(a)
	}
	if _, ok := e.(replicafsm.Applied); ok {
		s.idle.Broadcast() // a stream may wait for it
	}
	if after := s.core.State(); after != before {
		s.dropFork(endOfFork(after))
		if s.core.AwaitsBoot() {
			a, _ := s.core.Assignment()
			s.later(func() { s.markEarly(a.PrimaryTerm) })
		}
		s.log.Info("role", zap.String("from", string(before)), zap.String("to", string(after)))
	}
}

// do performs an action, or starts it. s.mu is held, so nothing here may wait.
func (s *Side) do(a replicafsm.Action) {
	switch a := a.(type) {
	case replicafsm.Prepare:
		s.progress.heard = 0 // the disks are about to be overwritten
		s.own(a.Conn)
		s.tell(a.Conn, a)
	case replicafsm.Welcome:
		s.own(a.Conn)
		s.tell(a.Conn, a)
	case replicafsm.Refuse:
		s.tell(a.Conn, a)
	case replicafsm.Ack:
		s.tell(a.Conn, a)
	case replicafsm.Take:
		s.tell(a.Conn, a)
	case replicafsm.Say:
		s.listener = s.sessions[a.Conn]
	case replicafsm.Halt:
		s.runs.Halt(a.Run)
		s.stash.Reset(stashAfter)
	case replicafsm.Keep: // the session waits for the Ack, Take or Drop that follows
	case replicafsm.Drop:
		s.tell(a.Conn, a)
	case replicafsm.Close:
		if x := s.sessions[a.Conn]; x != nil {
			s.log.Info("stream closed", zap.Uint64("conn", uint64(a.Conn)), zap.String("why", a.Why))
			if a.Reset {
				_ = socket.ResetOnClose(x.conn) // on an error it is closed as usual
			}
			x.abort()
		}
	case replicafsm.Propose:
		s.cfg.Handler.Propose(a.Command)
	case replicafsm.AskLater:
		s.again.Reset(s.cfg.AskAgain)
	case replicafsm.Arm:
		limit, grace := s.cfg.Silence, time.Duration(0)
		if a.FirstContact {
			grace = s.cfg.FirstContact
		}
		if s.core.State() == replicafsm.Syncing {
			// Nobody's output waits and nothing could be taken over yet: giving up a busy primary would
			// only have everything copied again.
			limit *= ipc.SyncSilences
		}
		s.silence.Arm(s.cfg.Clock(), limit, grace)
	case replicafsm.Delay:
		s.startDelay(a)
	case replicafsm.Disarm:
		s.silence.Disarm()
	case replicafsm.Heard:
		s.cfg.Handler.Heard(a.Term)
	case replicafsm.Note:
		s.cfg.Handler.Note(a.Kind, a.Text)
	case replicafsm.Outdated:
		s.later(func() {
			if err := s.cfg.Disks.MarkOutdated(a.Term); err != nil {
				s.cfg.Handler.Note("disk-mark-failed", err.Error())
			}
		})
	case replicafsm.ColdStart:
		decided := s.cfg.Clock()
		s.later(func() {
			if s.activating() {
				s.keepMemory()
				s.started(s.cfg.Handler.ColdStart(a.Assignment, decided))
			}
		})
	case replicafsm.Activate:
		decided := s.cfg.Clock()
		s.later(func() {
			s.waitSessions(0)
			if !s.activating() {
				return
			}
			s.image.Decided = decided
			if s.image.Epoch != a.From {
				s.Step(replicafsm.Failed{Err: fmt.Sprintf("the image is at epoch %d, %d was acknowledged", s.image.Epoch, a.From)})
				return
			}
			err := s.takeRun(a.Run)
			if err == nil && a.Restart {
				err = s.clearMemory()
			}
			s.keepMemory()
			if err == nil {
				err = s.cfg.Handler.Activate(a.Assignment, s.image)
			}
			s.started(err)
		})
	case replicafsm.TakeReplica:
		s.streamHeard.Store(0) // the time as the primary was no outage
		s.later(func() {
			image, err := s.cfg.Handler.TakeReplica(a.Assignment)
			if err == nil && image.Epoch != a.Base {
				err = fmt.Errorf("the final epoch here is %d, the switchover names %d", image.Epoch, a.Base)
			}
			if err != nil {
				s.Step(replicafsm.Failed{Err: "become the replica after a switchover: " + err.Error()})
				return
			}
			s.image = image
		})
	case replicafsm.Save:
		s.progress.heard = 0 // the disks must match the saved memory
		s.later(func() {
			s.waitSessions(0)
			if s.unsaved = s.runs.Drop(); s.unsaved == nil {
				s.unsaved = s.cfg.Handler.Suspended(a.Term, s.image)
			}
		})
	case replicafsm.End:
		s.later(func() {
			s.waitSessions(0)
			if s.unsaved != nil {
				a.How, a.Why = replicafsm.EndFailed, "save the guest's memory: "+s.unsaved.Error()
			}
			s.cfg.Handler.End(a.How, a.Why)
		})
	}
}

// activating says that what was decided still stands: a process that is ending runs nothing any more.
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

// own notes that the session may use the image from now on; s.mu is held.
func (s *Side) own(c replicafsm.Conn) {
	if x := s.sessions[c]; x != nil {
		x.owns = true
	}
}

// tell gives a decision to the session that waits for it; s.mu is held. A session has at most one question open, so the
// channel has room; a session that is ending does not read it any more.
func (s *Side) tell(c replicafsm.Conn, a replicafsm.Action) {
	if x := s.sessions[c]; x != nil {
		select {
		case x.decision <- a:
		default:
		}
	}
}

// later runs fn after all that was put there before; s.mu is held.
func (s *Side) later(fn func()) {
	s.pending++
	select {
	case s.work <- fn:
	default:
		// The queue is full: assignments come faster than disks can be marked.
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

// awaitTerm gives this host's log a moment to arrive at the term of a stream. The knowledge that the term exists takes
// effect at once.
func (s *Side) awaitTerm(x *session, t raftstate.Term) {
	s.Step(replicafsm.HeardTerm{Term: t})
	end := time.Now().Add(behindLimit)
	defer time.AfterFunc(behindLimit, s.idle.Broadcast).Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closed && !x.aborted() && time.Now().Before(end) {
		if a, ok := s.core.Assignment(); ok && a.Term >= t {
			return
		}
		s.idle.Wait()
	}
}

// waitIdle waits until nothing is under way that may use the image. False: x has to end instead.
func (s *Side) waitIdle(x *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.pending > 0 && !s.closed && !x.aborted() {
		s.idle.Wait()
	}
	return !s.closed && !x.aborted()
}

// waitSessions waits for the end of all streams that came before the given one and may use the image;
// 0 means all.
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

// Heard is when the accepted stream last gave a sign of life, on the clock of Config.Clock; 0: never.
func (s *Side) Heard() time.Duration { return time.Duration(s.streamHeard.Load()) }

// heard notes a sign of life on the stream.
func (s *Side) heard() {
	now := s.cfg.Clock()
	if last := time.Duration(s.streamHeard.Swap(int64(now))); last != 0 && now-last > s.cfg.Silence {
		s.noteOutage(now)
	}
	s.silence.Heard(now)
}

// watch asks the silence detector: several times within the limit, and once more at the moment when that is over.
func (s *Side) watch() {
	interval := fencing.LookEvery(s.cfg.Silence, s.cfg.Heartbeat)
	t := fencing.NewTicker(s.cfg.Clock, interval, s.cfg.Self.String())
	defer t.Stop()
	over := time.NewTimer(time.Hour)
	defer over.Stop()
	for {
		select {
		case <-t.C:
			t.Next()
		case <-over.C:
		case <-s.quit:
			return
		}
		now := s.cfg.Clock()
		s.excuseOwnDelay(now)
		if lossy := s.losingPackets(); s.silence.Check(now) {
			if lossy {
				s.noteOutage(now)
			}
			s.Step(replicafsm.Silent{})
		}
		if left := s.silence.Left(now); left > 0 && left < interval {
			over.Reset(left + overLimit)
		}
	}
}

// overLimit is how far beyond its limit the silence is looked at.
const overLimit = 100 * time.Microsecond
