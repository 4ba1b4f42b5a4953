package health

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Inconsistent describes a disk copy whose blocks are from different times, for example during a sync.
type Inconsistent struct {
	// Previous is the time of the state to which it can be rolled back, or zero if none was kept.
	Previous ipc.Timestamp `json:"previous,omitzero"`
	// ChangedInUse is true if the copy was rolled back while it was open. Mounting other storage can't repair that.
	ChangedInUse bool `json:"changed_in_use,omitempty"`
}

// unusable reports whether the copy is inconsistent and can't be rolled back. i may be nil.
func (i *Inconsistent) unusable() bool { return i != nil && i.Previous.IsZero() }

// Loss describes the consequence of a start from this copy.
func (i *Inconsistent) Loss(host string) string {
	if i.unusable() {
		return fmt.Sprintf("the disk copy on %s is inconsistent: its blocks are from different times", host)
	}
	return fmt.Sprintf("the interrupted resync on %s is rolled back: everything that the guest wrote after %v is lost", host, i.Previous)
}

// secondCopy describes what a host's inconsistent disks would be worth if the primary were lost.
func (f *Facts) secondCopy(host string) string {
	switch i := f.Hosts[host].Inconsistent; {
	case i == nil || f.Guest.Mode != raftstate.Solo || host == f.Guest.Primary.Host:
		return ""
	case i.unusable():
		return fmt.Sprintf("there is no usable second copy on %s until its disks are synchronized", host)
	default:
		return fmt.Sprintf("%s keeps its disk copy of %v until the new one is usable", host, i.Previous)
	}
}
