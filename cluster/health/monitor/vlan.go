package monitor

import (
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// retag moves NICs into their guests' new VLANs. A tap leaves its bridge before the process gets the command, and stays
// off it until the process reports the new VLAN. Until then the NIC is returned as disconnected, so the network monitor
// reconnects and announces it afterwards. A process of an earlier version never reports a filter that it lacks, so its
// NIC stays disconnected.
func (l *Monitor) retag(guests []raftstate.Assignment) []raftstate.Assignment {
	for _, p := range l.deps.Supervisors.Processes() {
		i := slices.IndexFunc(guests, func(a raftstate.Assignment) bool { return a.Guest == p.Guest })
		_, status, reported := p.LastReport()
		if i < 0 || !reported {
			continue
		}
		spec := &guests[i].Spec
		stale, safe := false, true
		for nic, n := range spec.Nets {
			if ipc.VLANOf(status.VLANs, nic) == n.Filter() {
				continue
			}
			spec.Nets = slices.Clone(spec.Nets) // they belong to the replicated state
			spec.Nets[nic].Pulled, stale = true, true
			if err := taps.Disconnect(p.Guest, nic); err != nil {
				l.deps.Log.Error("cannot change the VLAN of a NIC", zap.String("guest", p.Guest), zap.Error(err))
				safe = false
			}
		}
		if stale && safe && p.Supports(ipc.CommandVLANs) { // before level 4
			p.Send(ipc.Command{Kind: ipc.CommandVLANs, VLANs: spec.VLANs()})
		}
	}
	return guests
}
