package admission

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/blockdev"
)

// Hosts on one SAN can see the same volume, and each would treat it as its own, so that the copy would overwrite its
// source. A lock on one host does not stop another.

// localDeviceIDs returns the host-independent IDs of the block devices under a guest's disks.
func localDeviceIDs(cfg *config.Config, guest string, s raftstate.Spec) []string {
	known := make([]string, len(s.AllDisks()))
	for i, disk := range s.AllDisks() {
		if disk.ReadOnly {
			continue // any number of hosts may read it
		}
		// Problems with a device are reported where it is used.
		if d, err := blockdev.Find(disks.Path(cfg.GuestDir(guest), s, i)); err == nil && d != nil {
			known[i] = d.GlobalID()
		}
	}
	if !slices.ContainsFunc(known, func(id string) bool { return id != "" }) {
		return nil
	}
	return known
}

// CheckDevices refuses a new guest if two of its hosts use the same device for a disk. Unresponsive hosts are skipped.
func (h *Hosts) CheckDevices(ctx context.Context, guest string, s raftstate.Spec) error {
	return h.checkDevices(ctx, imageRequest{Guest: guest, Spec: s})
}

func (h *Hosts) checkDevices(ctx context.Context, q imageRequest) error {
	all := make([][]string, len(q.Spec.Hosts))
	var wg sync.WaitGroup
	for i, host := range q.Spec.Hosts {
		if !h.reachable(host) {
			continue
		}
		wg.Go(func() {
			if there, err := h.images(ctx, host, q); err == nil {
				all[i] = there.Devices
			}
		})
	}
	wg.Wait()
	for i, one := range all {
		for k, other := range all[:i] {
			if why := sameDevice(q.Spec.Hosts[k], other, q.Spec.Hosts[i], one); why != "" {
				return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
			}
		}
	}
	return nil
}

// sameDevice returns an explanation if two hosts have a guest's disk on the same device, or "" if that is not known to
// be so.
func sameDevice(a string, onA []string, b string, onB []string) string {
	for i, id := range onA {
		if id != "" && slices.Contains(onB, id) {
			return fmt.Sprintf("disk %d of the guest is on the same device on %s and on %s (%s), and the copy would destroy the original: each host needs a device of its own", i, a, b, textfmt.Text(id))
		}
	}
	return ""
}
