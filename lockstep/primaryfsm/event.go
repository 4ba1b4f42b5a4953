package primaryfsm

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Event is something that happened. Events may come late, twice and in any order.
type Event interface{ event() }

type (
	// Begin makes this process the primary. The assignment comes from the host's own Raft log and
	// names it. Last is the epoch that its memory holds: the one promoted from, the final one of a
	// switchover, 0 at a cold start. Marker is the term of a disk marker that this process has made
	// durable already, 0: none.
	Begin struct {
		Assignment raftstate.Assignment
		Last       raftstate.Epoch
		Marker     raftstate.Term
	}

	// Assigned brings an assignment that the host's own Raft log has applied.
	Assigned struct{ Assignment raftstate.Assignment }

	// Answered brings the outcome of a question, or says (Verdict nil) that it is not known.
	Answered struct {
		ID      string
		Verdict *raftstate.Verdict
	}

	// Retry says that open questions should be put again: some time has passed, or the way to the
	// daemon is back.
	Retry struct{}

	// StreamUp says that the replica has answered the stream's Hello. Resumed: it holds everything up
	// to Last, and all later epochs will be sent again. Otherwise it is to be filled from nothing.
	// Lacking: it has Last without some pages, which it asks for, and acknowledges nothing.
	StreamUp struct {
		Stream  uint64
		Party   raftstate.Party
		Resumed bool
		Last    raftstate.Epoch
		Lacking bool
	}

	// StreamDown says that the stream is closed, reset or silent, or (Stream 0) that none could be
	// made for the detection time.
	StreamDown struct {
		Stream uint64
		Why    string
	}

	// Captured is told in the pause, before the vCPUs go on. Complete: with this epoch the replica
	// will have been sent the whole memory, state and disks. Final: it was captured for Finish.
	// NoMemory: Complete is only about the disks.
	Captured struct {
		Epoch    raftstate.Epoch
		Complete bool
		Final    bool
		NoMemory bool
	}

	// Acked says that the replica holds the epoch and all earlier ones of the stream.
	Acked struct {
		Stream uint64
		Epoch  raftstate.Epoch
	}

	// Agreed says that the replica's run from the epoch Common has sent the first Frames that are held of the epoch after it, and has said so.
	Agreed struct {
		Stream uint64
		Common raftstate.Epoch
		Frames int
	}

	// PagesLost says that the replica lacks pages, and acknowledges nothing before a later epoch has brought them.
	PagesLost struct{}

	// Word is an authenticated word of a term.
	Word struct{ Term raftstate.Term }

	// OwnGap says that this process has not run for the detection time.
	OwnGap struct{}

	// MarkerDurable says that this host's disk marker of the term survives a power cut.
	MarkerDurable struct{ Term raftstate.Term }

	// Shed says that the guest is to go on without its replica, which lives and can't keep up.
	Shed struct{ Why string }

	// MirrorWanted says whether the replica should hold only the disks. Deferred: the replica's daemon does not respond, so the replica
	// would not learn a new term, and stop acknowledging. The mode then stays as it is.
	MirrorWanted struct {
		Deferred bool
		On       bool
		Why      string
	}

	// SwitchoverOrdered is the operator's wish; SwitchoverExpired gives it up.
	SwitchoverOrdered struct{}
	SwitchoverExpired struct{}

	// Faulty says that this host or process can't run the guest correctly any more.
	Faulty struct {
		Why   string
		Cause raftstate.Cause
	}

	// Damaged says that a page of guest memory can't be read. Dirty: it may have been written since the newest
	// captured epoch. Held: no epoch that the replica has yet to acknowledge brings it. Needed: somebody waits for it.
	// It may come again for the same page.
	Damaged struct {
		Page   uint32
		Dirty  bool
		Held   bool
		Needed bool
	}

	// Copied is the replica's answer to Fetch: whether it has the page, and as of which epoch.
	Copied struct {
		Stream uint64
		Page   uint32
		Epoch  raftstate.Epoch
		Good   bool
	}

	// Unread says that a read of the guest's can't be served by this host's disk, and waits. Written: its range has
	// been written since the newest captured epoch. Nobody writes to it before the read is over.
	Unread struct {
		Read    uint64
		Written bool
	}

	// BlocksCopied is the replica's answer to FetchBlocks: whether it has the range, and as of which epoch.
	BlocksCopied struct {
		Stream uint64
		Read   uint64
		Epoch  raftstate.Epoch
		Good   bool
	}

	// PoweredOff says that the guest switched itself off, and runs no more. With Suspend it has not: it is stopped, and its memory is to be kept.
	PoweredOff struct {
		Why     string
		Suspend bool
		Cause   raftstate.Cause
	}

	// Killed is the operator pulling the guest's plug.
	Killed struct{ Why string }
)

func (Begin) event()             {}
func (Assigned) event()          {}
func (Answered) event()          {}
func (Retry) event()             {}
func (StreamUp) event()          {}
func (StreamDown) event()        {}
func (Captured) event()          {}
func (Acked) event()             {}
func (Agreed) event()            {}
func (PagesLost) event()         {}
func (Word) event()              {}
func (OwnGap) event()            {}
func (MarkerDurable) event()     {}
func (MirrorWanted) event()      {}
func (Shed) event()              {}
func (SwitchoverOrdered) event() {}
func (SwitchoverExpired) event() {}
func (Faulty) event()            {}
func (Damaged) event()           {}
func (Copied) event()            {}
func (Unread) event()            {}
func (BlocksCopied) event()      {}
func (PoweredOff) event()        {}
func (Killed) event()            {}
