package replicafsm

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Conn numbers the incoming connections of a process; 0 means none.
type Conn uint64

// Event is an input to the state machine.
type Event interface{ event() }

type (
	// Applied delivers an assignment that the local Raft log has applied.
	Applied struct{ Assignment raftstate.Assignment }

	// Answered delivers the outcome of a proposal. Unknown is set if the outcome is not known yet.
	Answered struct {
		ID      string
		Unknown bool
		Verdict raftstate.Verdict
	}

	// Retry triggers the resubmission of pending proposals, after RetryLater or after reconnecting to the daemon.
	Retry struct{}

	// Opened reports that an authenticated peer has sent Hello on a new connection.
	Opened struct {
		Conn    Conn
		Host    string // the host named in the peer's certificate
		Term    raftstate.Term
		Primary raftstate.ProcessID
		Replica raftstate.ProcessID
		Resume  bool
	}

	// Prepared reports that the work of Prepare is durable, or has failed with Err.
	Prepared struct {
		Conn Conn
		Err  string
	}

	// Staged reports that an epoch has been fully received and verified, and that its journal space is reserved.
	Staged struct {
		Conn     Conn
		Epoch    raftstate.Epoch
		Term     raftstate.Term // term in which the primary captured it
		Syncing  bool           // the image is still incomplete after this epoch
		Final    bool           // it is the last epoch before a switchover
		Lost     bool           // some pages are still damaged after this epoch
		NoMemory bool           // after this epoch the disks are complete, but the memory is not
		Run      bool           // the primary requests a run from this epoch
	}

	// RunOutput reports that a run has sent frames that have not been reported to the primary yet.
	RunOutput struct{ Run RunID }

	// RunFailed reports that a local fault has corrupted the state of a run.
	RunFailed struct{ Run RunID }

	// PagesLost reports that pages of the image are damaged. The primary is asked to resend them.
	PagesLost struct{}

	// Lost reports that the connection was closed or reset. Alive is set if it was closed locally or after a Goodbye,
	// so that there is no sign that the primary has failed.
	Lost struct {
		Conn  Conn
		Why   string
		Alive bool
	}

	// Silent reports that the armed failure detector has received nothing for the detection time.
	Silent struct{}

	// TermReported is a term reported by an authenticated peer.
	TermReported struct{ Term raftstate.Term }

	// Stalled reports that this process was stalled for the detection time.
	Stalled struct{}

	// Activated reports that Activate or ColdStart has completed and the guest is running. The primary's state machine
	// takes over, and holds all output until the disk marker of its term is durable.
	Activated struct{}

	// MayBoot reports that the guests that precede this one in the start order are up.
	MayBoot struct{}

	// DelayOver reports that the Delay with this ID has expired.
	DelayOver struct{ ID string }

	// Abandon reports that this copy is no longer needed. It does not stop a guest that runs here.
	Abandon struct{}

	// Failed reports a fatal error. The process must exit; the guest is not running here.
	Failed struct{ Err string }
)

func (Applied) event()      {}
func (Answered) event()     {}
func (Retry) event()        {}
func (Opened) event()       {}
func (Prepared) event()     {}
func (Staged) event()       {}
func (PagesLost) event()    {}
func (RunOutput) event()    {}
func (RunFailed) event()    {}
func (Lost) event()         {}
func (Silent) event()       {}
func (TermReported) event() {}
func (Stalled) event()      {}
func (Activated) event()    {}
func (Failed) event()       {}
func (MayBoot) event()      {}
func (DelayOver) event()    {}
func (Abandon) event()      {}

// Action is a command for the driver. Actions must be executed in order.
type Action interface{ action() }

type (
	// Prepare durably readies the disks to be overwritten: it discards the old journal and marks them inconsistent. The
	// driver responds with Prepared.
	Prepare struct{ Conn Conn }

	// Welcome accepts the stream. Last is the latest committed epoch, or 0; a resumed stream continues after it.
	// Welcome also acknowledges Last, unless pages are missing (Lost).
	Welcome struct {
		Conn Conn
		Last raftstate.Epoch
		Lost bool
	}

	// Refuse sends the reason and, unless Term is 0, the higher term, and closes the connection. Blank tells the
	// primary that the image it wants to resume from is not here, so that it starts an initial sync.
	Refuse struct {
		Conn  Conn
		Term  raftstate.Term
		Why   string
		Blank bool
	}

	// Close closes a connection.
	Close struct {
		Conn Conn
		Why  string
		// Reset discards unsent data. If that data arrived late, the primary would notice the loss of the stream only
		// after its head start had expired.
		Reset bool
	}

	// Ack commits the epoch: the driver acknowledges it, applies it to RAM and passes its disk writes to the journal.
	// The effects of any previous run are rolled back. Unless Run is 0, that run then starts from the epoch.
	Ack struct {
		Conn  Conn
		Epoch raftstate.Epoch
		Run   RunID
	}

	// ReportOutput sends the primary the frames that RunOutput announced.
	ReportOutput struct {
		Conn Conn
		Run  RunID
	}

	// Halt stops a run permanently but keeps its state.
	Halt struct{ Run RunID }

	// CommitUnacked commits the epoch like Ack but does not acknowledge it, because pages are missing. The
	// acknowledgement of a later epoch will cover it.
	CommitUnacked struct {
		Conn  Conn
		Epoch raftstate.Epoch
	}

	// Defer holds the staged epoch back without acknowledging it, until an Ack, CommitUnacked or Drop follows. The
	// driver does not read from the connection meanwhile.
	Defer struct {
		Conn  Conn
		Epoch raftstate.Epoch
	}

	// Drop discards the staged epoch.
	Drop struct {
		Conn  Conn
		Epoch raftstate.Epoch
	}

	// Propose submits a command to Raft. Retries use the same ID.
	Propose struct{ Command raftstate.Command }

	// RetryLater schedules a Retry event.
	RetryLater struct{}

	// Arm restarts the failure detector. FirstContact is set if there is no stream yet, so that the new primary has to
	// open one first.
	Arm struct{ FirstContact bool }

	// Delay starts the timer of a mirror that has lost its stream, replacing any earlier timer. The driver responds
	// with DelayOver.
	Delay struct {
		ID      string
		AtLeast time.Duration
	}

	// Disarm stops the failure detector.
	Disarm struct{}

	// ColdStart boots the guest from its disks. The driver responds with Activated or Failed.
	ColdStart struct{ Assignment raftstate.Assignment }

	// Activate runs the image. The driver makes the journal durable and applies it, loads the machine state, advances
	// the clock and starts the vCPUs. Held frames and MAC announcements are sent only once the disk marker
	// (Assignment.Term, From) is durable. Unless Run is 0, that run's changes since From first become part of the
	// image. If Restart is set, only the disks are used and the guest boots. The driver responds with Activated or
	// Failed.
	Activate struct {
		Assignment raftstate.Assignment
		From       raftstate.Epoch
		Run        RunID
		Restart    bool
	}

	// BecomeReplica turns the former primary into the replica after a switchover. Its paused VM becomes the image as of
	// epoch Base.
	BecomeReplica struct {
		Assignment raftstate.Assignment
		Base       raftstate.Epoch
	}

	// HigherTerm passes a reported higher term to the primary's state machine, which pauses the guest.
	HigherTerm struct{ Term raftstate.Term }

	// Outdated durably marks this host's disk copies as outdated, if they are marked current.
	Outdated struct{ Term raftstate.Term }

	// Save writes the memory and machine state of a guest that was suspended in Term. End follows.
	Save struct{ Term raftstate.Term }

	// End stops everything, drops held output, drains the disks and exits the process.
	End struct {
		How ExitReason
		Why string
	}

	// Note is a message for the event log and the operator.
	Note struct {
		Kind string
		Text string
	}
)

func (Prepare) action()       {}
func (Welcome) action()       {}
func (Refuse) action()        {}
func (Close) action()         {}
func (Ack) action()           {}
func (ReportOutput) action()  {}
func (Halt) action()          {}
func (CommitUnacked) action() {}
func (Defer) action()         {}
func (Drop) action()          {}
func (Propose) action()       {}
func (RetryLater) action()    {}
func (Arm) action()           {}
func (Delay) action()         {}
func (Disarm) action()        {}
func (ColdStart) action()     {}
func (Activate) action()      {}
func (BecomeReplica) action() {}
func (HigherTerm) action()    {}
func (Outdated) action()      {}
func (Save) action()          {}
func (End) action()           {}
func (Note) action()          {}

// ExitReason is the reason why a process exits. The driver maps it to an exit code.
type ExitReason string

const (
	EndDone      ExitReason = "done"      // the guest was stopped
	EndReplaced  ExitReason = "replaced"  // the guest runs elsewhere; restart as its next replica (new incarnation)
	EndDiscarded ExitReason = "discarded" // the image is no longer usable; restart without it
	EndFailed    ExitReason = "failed"
)
