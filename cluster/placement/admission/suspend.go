package admission

import (
	"context"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// imageOverhead is the space required for the machine state in addition to the guest's memory, in bytes. The host has
// already deducted space.Floor.
const imageOverhead = 64 << 20

// CheckSuspend returns an error if a host with a copy of a running guest could not save its memory.
func (h *Hosts) CheckSuspend(ctx context.Context, a raftstate.Assignment) error {
	for _, p := range a.ProcessIDs() {
		if a.Mirrored && p == a.Replica {
			continue
		}
		there, err := h.queryCapacity(ctx, p.Host, a)
		if err != nil {
			return fmt.Errorf("the guest keeps running: check whether %s can save its memory: %w", p.Host, err)
		}
		if why := there.lacksForImage(a.Spec); why != "" {
			return fmt.Errorf("%w: the guest keeps running: %s: %s", errdefs.ErrRefused, p.Host, why)
		}
	}
	return nil
}

// lacksForImage counts all of the guest's memory, because the guest can fill it with incompressible data until it is
// paused.
func (r capacity) lacksForImage(s raftstate.Spec) string {
	switch need := s.MemoryBytes + imageOverhead; {
	case !r.Suspends:
		return "the guest's process there runs an earlier version, which can't save its memory: `pollux guest renew` replaces it"
	case r.ImageBytes < need:
		return fmt.Sprintf("the guest's memory may need %s, but %s are left beside its disks in %s: free up disk space there", Size(need), Size(r.ImageBytes), r.StateDir)
	}
	return ""
}

// suspends reports whether this host's processes of a guest can save its memory.
func (h *Hosts) suspends(guest string) bool {
	for _, p := range h.deps.Supervisors.Processes() {
		if p.Guest == guest && (!p.Supports(ipc.CommandSuspend) || h.deps.Supervisors.Encrypts() && !p.Supports(ipc.CapMemoryEncryption)) {
			return false
		}
	}
	return true
}
