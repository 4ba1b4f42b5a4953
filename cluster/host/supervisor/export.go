package supervisor

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// ErrExported means that a replica can't be forked until its export ends.
var ErrExported = fmt.Errorf("%w: %w", errdefs.ErrRefused, ipc.ErrExported)

// Exportable is like Forkable, for an export.
func (h *Host) Exportable(a raftstate.Assignment) (*process.Process, error) {
	p, err := h.replica(a)
	if err == nil && !p.Supports(ipc.CommandExport) {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, process.ErrNoExport)
	}
	return p, err
}

// replica returns the guest's replica process on this host.
func (h *Host) replica(a raftstate.Assignment) (*process.Process, error) {
	p := h.Supervisor(a.Guest).Process(a.Replica)
	if p == nil || !p.Ready() {
		return nil, fmt.Errorf("%w: the replica's process on %s", errdefs.ErrUnreachable, h.Config.Name)
	}
	return p, nil
}
