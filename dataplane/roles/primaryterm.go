package roles

import (
	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// primaryTermEvent returns the event that a primary's host logs for a change of assignment: the guest became protected,
// went solo, or was surrendered. proposal is the primary's last one, which supplies the reason. The kind is empty if
// there is nothing to log that is not logged elsewhere.
func primaryTermEvent(self raftstate.ProcessID, from, to raftstate.Assignment, proposal raftstate.Command) (audit.Kind, map[string]any) {
	if from.Primary != self || !from.Runs() || !to.Runs() || to.Term <= from.Term {
		return "", nil
	}
	if proposal.Term != from.Term {
		proposal = raftstate.Command{} // unrelated to this change
	}
	stays, protected := to.Primary == self, to.Mode == raftstate.Protected
	switch {
	case stays && protected && (from.Mode != raftstate.Protected || from.Replica != to.Replica || from.Mirrored != to.Mirrored):
		detail := map[string]any{"replica": to.Replica.String(), "epoch": uint64(to.Base)}
		if to.Mirrored {
			detail["mirrored"] = true
		}
		if proposal.Kind == raftstate.DropMemory {
			detail["reason"] = proposal.Reason
		}
		return audit.Protect, detail
	case stays && !protected && from.Mode == raftstate.Protected:
		return audit.GoSolo, map[string]any{"without": from.Replica.String(), "reason": proposal.Reason}
	case !stays && !protected && to.Primary == from.Replica && proposal.Kind == raftstate.Surrender:
		return audit.Surrender, map[string]any{"to": to.Primary.String(), "reason": proposal.Reason}
	}
	return "", nil
}
