package primaryfsm

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Event is an input to the state machine. Events may be delayed, duplicated and reordered.
type Event interface{ event() }

type (
	// Begin makes this process the primary. Assignment comes from the local Raft log and names this process. Last is
	// the epoch that its memory holds: the one it was promoted from, the final epoch of a switchover, the assignment's Base
	// after a mirrored start, or 0 after any other. Marker is the term of a disk marker that this process has already made durable, or 0.
	Begin struct {
		Assignment raftstate.Assignment
		Last       raftstate.Epoch
		Marker     raftstate.Term
	}

	// Assigned delivers an assignment that the local Raft log has applied.
	Assigned struct{ Assignment raftstate.Assignment }

	// Answered delivers the outcome of a proposal. Verdict is nil if the outcome is unknown.
	Answered struct {
		ID      string
		Verdict *raftstate.Verdict
	}

	// Retry triggers the resubmission of pending proposals, after a timeout or after reconnecting to the daemon.
	Retry struct{}

	// StreamUp reports that the replica has responded to Hello. If Resumed is set, it holds all epochs up to Last, and
	// later ones will be resent; otherwise it needs an initial sync. If Lacking is set, some pages of Last are missing:
	// the replica requests them and acknowledges nothing meanwhile.
	StreamUp struct {
		Stream    uint64
		ProcessID raftstate.ProcessID
		Resumed   bool
		Last      raftstate.Epoch
		Lacking   bool
	}

	// StreamDown reports that the stream was closed or reset, or timed out. Stream is 0 if no stream could be
	// established within the detection time.
	StreamDown struct {
		Stream uint64
		Why    string
	}

	// Captured reports a checkpoint. It is delivered during the pause, before the vCPUs resume. Complete means that
	// with this epoch the replica will have been sent all memory, state and disks; with NoMemory it covers only the
	// disks. Final means that the epoch was captured for Finish.
	Captured struct {
		Epoch    raftstate.Epoch
		Complete bool
		Final    bool
		NoMemory bool
	}

	// Acked reports that the replica holds the epoch and all earlier ones of the stream.
	Acked struct {
		Stream uint64
		Epoch  raftstate.Epoch
	}

	// Agreed reports that the replica's run from epoch Common has, by its own report, sent the same frames as the first
	// Frames held frames of the following epoch.
	Agreed struct {
		Stream uint64
		Common raftstate.Epoch
		Frames int
	}

	// PagesLost reports that the replica is missing pages. It acknowledges nothing until a later epoch delivers them.
	PagesLost struct{}

	// TermReported is a term reported by an authenticated peer.
	TermReported struct{ Term raftstate.Term }

	// Stalled reports that this process was stalled for the detection time.
	Stalled struct{}

	// MarkerDurable reports that this host's disk marker for the term will survive a power failure.
	MarkerDurable struct{ Term raftstate.Term }

	// Shed requests that the guest continue without its replica, which is alive but can't keep up.
	Shed struct{ Why string }

	// MirrorWanted sets whether the replica should hold only the disks. Deferred postpones the mode change because the
	// replica's daemon is unresponsive: the replica would not learn the new term, and would stop acknowledging.
	MirrorWanted struct {
		Deferred bool
		On       bool
		Why      string
	}

	// SwitchoverRequested is the operator's request for a switchover. SwitchoverExpired abandons it.
	SwitchoverRequested struct{}
	SwitchoverExpired   struct{}

	// Faulty reports that this host or process can no longer run the guest correctly.
	Faulty struct {
		Why   string
		Cause raftstate.Cause
	}

	// Damaged reports an unreadable page of guest memory, possibly more than once. Dirty means that the page may have
	// been written since the latest captured epoch, Held that no unacknowledged epoch contains it, and Needed that an
	// access is waiting for it.
	Damaged struct {
		Page   uint32
		Dirty  bool
		Held   bool
		Needed bool
	}

	// Copied is the replica's response to Fetch: whether it has the page, and as of which epoch.
	Copied struct {
		Stream uint64
		Page   uint32
		Epoch  raftstate.Epoch
		Good   bool
	}

	// ReadFailed reports that a guest read failed on the local disk and is waiting. Written means that its range was
	// written since the latest captured epoch. The range is not written again until the read completes.
	ReadFailed struct {
		Read    uint64
		Written bool
	}

	// BlocksCopied is the replica's response to FetchBlocks: whether it has the range, and as of which epoch.
	BlocksCopied struct {
		Stream uint64
		Read   uint64
		Epoch  raftstate.Epoch
		Good   bool
	}

	// PoweredOff reports that the guest has powered itself off. If Suspend is set, the guest was suspended instead, and
	// its memory must be saved.
	PoweredOff struct {
		Why     string
		Suspend bool
		Cause   raftstate.Cause
	}

	// Killed reports that the operator has forced the guest off.
	Killed struct{ Why string }
)

func (Begin) event()               {}
func (Assigned) event()            {}
func (Answered) event()            {}
func (Retry) event()               {}
func (StreamUp) event()            {}
func (StreamDown) event()          {}
func (Captured) event()            {}
func (Acked) event()               {}
func (Agreed) event()              {}
func (PagesLost) event()           {}
func (TermReported) event()        {}
func (Stalled) event()             {}
func (MarkerDurable) event()       {}
func (MirrorWanted) event()        {}
func (Shed) event()                {}
func (SwitchoverRequested) event() {}
func (SwitchoverExpired) event()   {}
func (Faulty) event()              {}
func (Damaged) event()             {}
func (Copied) event()              {}
func (ReadFailed) event()          {}
func (BlocksCopied) event()        {}
func (PoweredOff) event()          {}
func (Killed) event()              {}
