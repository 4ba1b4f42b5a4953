package consensus

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Decision is a change of who may run a guest. Entries that are applied again after a start, from the log on disk, are decisions again.
type Decision struct {
	Index uint64    // of the entry
	At    time.Time // when the leader took it, by its clock; zero: that is not known
	// Command is the entry's. Without a Kind: the guest was in a snapshot that ends at Index, and what had led there is not known.
	Command raftstate.Command
	Was, Is raftstate.Assignment // the zero one: there is no such guest
}

// decide tells of an assignment, if somebody else may run its guest than before, or in another term.
func (f *fsm) decide(d Decision) {
	if f.decided != nil && (d.Was.Guest != d.Is.Guest || d.Was.Term != d.Is.Term || d.Was.Mode != d.Is.Mode) {
		f.decided(d)
	}
}
