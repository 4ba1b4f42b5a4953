package consensus

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Decision is a change of who may run a guest. Entries that are replayed from disk after a restart produce their
// decisions again.
type Decision struct {
	Index uint64    // the entry's log index
	At    time.Time // when the leader appended the entry, by its clock; zero if unknown
	// Command is the entry's command. Its Kind is empty if the change came from a snapshot that ends at Index, so that
	// the command is unknown.
	Command       raftstate.Command
	Before, After raftstate.Assignment // zero if the guest does not exist
}

// notifyDecision calls f.onDecision if the guest was created or deleted, or its term or mode has changed.
func (f *fsm) notifyDecision(d Decision) {
	if f.onDecision != nil && (d.Before.Guest != d.After.Guest || d.Before.Term != d.After.Term || d.Before.Mode != d.After.Mode) {
		f.onDecision(d)
	}
}
