package supervisor

import (
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Forkable returns the guest's replica process on this host, or an error if there is none that can be forked.
func (h *Host) Forkable(a raftstate.Assignment) (*process.Process, error) {
	p, err := h.replica(a)
	if err != nil {
		return nil, err
	}
	switch _, status, _ := p.LastReport(); {
	case status.Export != nil:
		return nil, ErrExported
	case !p.Supports(ipc.CommandFork):
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, process.ErrNoFork)
	}
	return p, nil
}

// Fork starts a fork of a guest's replica on this host. c specifies its limits and its network.
func (h *Host) Fork(a raftstate.Assignment, c ipc.ForkConfig) (*process.Fork, error) {
	p, err := h.Forkable(a)
	if err != nil {
		return nil, err
	}
	c.BootFiles = h.bootFiles(a)
	return h.processes.Fork(p, c, a.Spec)
}

// BootFork starts a fork that boots from the disks of a guest which need not exist in this cluster.
func (h *Host) BootFork(guest string, s raftstate.Spec, c ipc.ForkConfig, peer process.Peer, disks []*io.SectionReader) (*process.Fork, error) {
	c.Process = ipc.ProcessConfig{Guest: guest, Cluster: h.cluster, Spec: s, Firmware: ipc.FirmwareImage(h.Config.Firmware)}
	c.BootFiles = h.bootFiles(raftstate.Assignment{Guest: guest, Spec: s})
	return h.processes.BootFork(c, peer, disks)
}
