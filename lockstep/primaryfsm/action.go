package primaryfsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Action is a command for the driver. Actions must be executed in the order in which Step returns them.
type Action interface{ action() }

type (
	// Hold closes the gate, so that further output is held. If returned for Captured, it takes effect within the same
	// pause: whatever the guest emits afterwards belongs to later epochs.
	Hold struct{}
	// Open opens the gate: it releases all held output and lets further output leave immediately.
	Open struct{}
	// Release releases the held output of all epochs up to and including UpTo.
	Release struct{ UpTo raftstate.Epoch }
	// ReleaseAgreed releases the first Frames held frames of the current epoch.
	ReleaseAgreed struct{ Frames int }
	// Drop discards all held output. No more output leaves.
	Drop struct{}

	// Pause stops the vCPUs until Resume, without capturing an epoch.
	Pause struct{}
	// Finish stops the vCPUs until Resume and captures an epoch, which the driver reports as Captured{Final}.
	// Switchover is set if the epoch is the final one before a switchover.
	Finish struct{ Switchover bool }
	// Resume restarts the vCPUs, or cancels a Pause or Finish that has not taken effect yet.
	Resume struct{}
	// EndEpoch requests a checkpoint soon, even if the guest is idle.
	EndEpoch struct{}

	// Propose submits a command to Raft. The same ID may be submitted several times.
	Propose struct{ Command raftstate.Command }
	// WriteMarker requests a durable disk marker for the term. The driver responds with MarkerDurable.
	WriteMarker struct{ Term raftstate.Term }
	// CloseStream closes the stream. The driver may open a new one.
	CloseStream struct {
		Stream uint64
		Why    string
	}
	// Fetch requests the replica's copy of a page as of Epoch or later. The driver first sends all epochs up to Epoch,
	// and responds with Copied.
	Fetch struct {
		Stream uint64
		Page   uint32
		Epoch  raftstate.Epoch
	}
	// Repair replaces a damaged page with the copy received last.
	Repair struct{ Page uint32 }
	// GiveUp notifies the driver that no more damaged pages will be repaired on this host.
	GiveUp struct{}
	// FetchBlocks requests the replica's data for a failed disk read, as of Epoch or later. The driver first sends all
	// epochs up to Epoch, and responds with BlocksCopied.
	FetchBlocks struct {
		Stream uint64
		Read   uint64
		Epoch  raftstate.Epoch
	}
	// ServeRead completes the guest's read with the copy received last, and writes that copy to the local disk.
	ServeRead struct{ Read uint64 }
	// FailRead fails a read that can't be served.
	FailRead struct {
		Read uint64
		Why  string
	}
	// Refuse reports to the operator why an operation was rejected.
	Refuse struct{ Why string }

	// End is the last action: this process is no longer the primary.
	End struct {
		Outcome    Outcome
		Assignment raftstate.Assignment
		Why        string
	}
)

// Outcome is the reason why a process is no longer the primary. In every case the vCPUs are stopped and held output has
// been dropped.
type Outcome int

const (
	// Lost means that another process runs the guest. The driver stops permanently, drains the disk, marks it outdated
	// and offers this host as the next replica.
	Lost Outcome = iota + 1
	// Exchanged means that a switchover succeeded. This process's current state is the replica's image.
	Exchanged
	// Stopped means that a Raft entry stopped the guest. The driver sends Goodbye and closes the stream.
	Stopped
	// Failed means that the guest can't continue here and no replica is entitled to take over.
	Failed
)

func (o Outcome) String() string {
	switch o {
	case Lost:
		return "lost"
	case Exchanged:
		return "exchanged"
	case Stopped:
		return "stopped"
	case Failed:
		return "failed"
	}
	return "unknown"
}

func (Hold) action()          {}
func (Open) action()          {}
func (Release) action()       {}
func (ReleaseAgreed) action() {}
func (Drop) action()          {}
func (Pause) action()         {}
func (Finish) action()        {}
func (Resume) action()        {}
func (EndEpoch) action()      {}
func (Propose) action()       {}
func (WriteMarker) action()   {}
func (CloseStream) action()   {}
func (Fetch) action()         {}
func (Repair) action()        {}
func (GiveUp) action()        {}
func (FetchBlocks) action()   {}
func (ServeRead) action()     {}
func (FailRead) action()      {}
func (Refuse) action()        {}
func (End) action()           {}

func (Hold) String() string      { return "hold" }
func (Open) String() string      { return "open" }
func (a Release) String() string { return fmt.Sprintf("release up to %d", a.UpTo) }
func (a ReleaseAgreed) String() string {
	return fmt.Sprintf("release %d agreed", a.Frames)
}
func (Drop) String() string  { return "drop" }
func (Pause) String() string { return "pause" }
func (a Finish) String() string {
	if a.Switchover {
		return "finish for switchover"
	}
	return "finish"
}
func (Resume) String() string   { return "resume" }
func (EndEpoch) String() string { return "end epoch" }
func (a Propose) String() string {
	c := a.Command
	s := fmt.Sprintf("propose %s term=%d by=%s", c.Kind, c.Term, c.By.Host)
	if !c.Other.IsZero() {
		s += " other=" + c.Other.Host
	}
	if c.Epoch != 0 {
		s += fmt.Sprintf(" epoch=%d", c.Epoch)
	}
	if c.Mirrored {
		s += " mirrored"
	}
	if c.Suspend {
		s += " suspend"
	}
	s += " id=" + c.ID
	if c.Reason != "" {
		s += fmt.Sprintf(" (%s)", c.Reason)
	}
	return s
}
func (a WriteMarker) String() string { return fmt.Sprintf("write marker term=%d", a.Term) }
func (a CloseStream) String() string { return fmt.Sprintf("close stream %d (%s)", a.Stream, a.Why) }
func (a Refuse) String() string      { return fmt.Sprintf("refuse (%s)", a.Why) }
func (a Fetch) String() string {
	return fmt.Sprintf("fetch page=%d epoch=%d stream=%d", a.Page, a.Epoch, a.Stream)
}
func (a Repair) String() string { return fmt.Sprintf("repair page=%d", a.Page) }
func (GiveUp) String() string   { return "give up damaged pages" }
func (a FetchBlocks) String() string {
	return fmt.Sprintf("fetch blocks read=%d epoch=%d stream=%d", a.Read, a.Epoch, a.Stream)
}
func (a ServeRead) String() string { return fmt.Sprintf("serve read=%d", a.Read) }
func (a FailRead) String() string  { return fmt.Sprintf("fail read=%d (%s)", a.Read, a.Why) }
func (a End) String() string {
	s := fmt.Sprintf("end: %s, term=%d %s", a.Outcome, a.Assignment.Term, a.Assignment.Mode)
	if a.Why != "" {
		s += fmt.Sprintf(" (%s)", a.Why)
	}
	return s
}
