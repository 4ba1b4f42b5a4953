package admission

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/space"
)

// Storage lists the storage of all hosts. An unresponsive host has a single entry, with the problem.
func (h *Hosts) Storage(ctx context.Context) []hostinfo.Storage {
	ctx, cancel := context.WithTimeout(ctx, diskusage.Timeout+peers.ResponseTimeout)
	defer cancel()
	members := h.deps.Node.Members()
	found := make([][]hostinfo.Storage, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.Role == pki.RoleHost {
			wg.Go(func() { found[i] = h.storageOf(ctx, m) })
		}
	}
	wg.Wait()
	all := append([]hostinfo.Storage{}, slices.Concat(found...)...)
	slices.SortStableFunc(all, func(a, b hostinfo.Storage) int { return cmp.Compare(a.Host, b.Host) })
	return all
}

func (h *Hosts) storageOf(ctx context.Context, m consensus.Member) (all []hostinfo.Storage) {
	switch {
	case m.Name == h.deps.Config.Name:
		return h.deps.Storage.Measure(ctx)
	case h.reachable(m.Name) && h.deps.Peers.Ask(ctx, m.Name, diskusage.Call, struct{}{}, &all) == nil:
		return all
	}
	return []hostinfo.Storage{{Host: m.Name, Name: raftstate.DefaultStorage, Problem: "the host is not responding"}}
}

// storageDir is Config.StorageDir, but does not touch storage that is known to hang.
func (h *Hosts) storageDir(name string) (string, error) {
	if err := h.deps.Storage.Hung(name); err != nil {
		return "", err
	}
	return h.deps.Config.StorageDir(name)
}

// needs adds up what the disks of a copy need on each file system.
func (r capacity) needs(bytes func(disk int) uint64) (all space.Needs) {
	for i, disk := range r.Disks {
		if disk.Budget.Path == "" { // no budget of its own
			disk.Budget = space.Budget{Path: r.StateDir, FreeBytes: r.FreeBytes}
		}
		if !disk.Device && !disk.NoStorage {
			all = all.With(space.Need{Budget: disk.Budget, Bytes: bytes(i)})
		}
	}
	return all
}
