package process

import (
	"encoding/json"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Suits says whether the process has the hardware that its guest has now. It gets that at its start, and until it has a role it can only make disks larger. So one that has
// other hardware is of no use any more: neither can the guest start in it, nor can it become a replica. Where nobody knows what it has, it suits.
func (p *Process) Suits(s raftstate.Spec) bool {
	has, grows := p.spec, p.Follows(ipc.GrowsDisks)
	_, status, _ := p.Said()
	retags := p.Follows(ipc.OrderVLANs) && status.Role != ipc.RoleWaiting // an idle process is replaced, so that the guest never starts in its former VLAN
	return has.MemoryBytes == 0 || has.MemoryBytes == s.MemoryBytes && has.CPUs == s.CPUs && has.Clock == s.Clock && has.Identity == s.Identity &&
		has.CDROM.Empty() == s.CDROM.Empty() && has.Trust == s.Trust && has.Screen == s.Screen && has.SameBoot(s) &&
		slices.EqualFunc(has.Nets, s.Nets, func(a, b raftstate.NetSpec) bool {
			return a.MAC == b.MAC && a.Model == b.Model && a.Place == b.Place && (a.Filter() == b.Filter() || retags)
		}) &&
		slices.Equal(has.DiskIDs(), s.DiskIDs()) &&
		slices.EqualFunc(has.Disks, s.Disks, func(a, b raftstate.DiskSpec) bool {
			return a.Place == b.Place && a.Bus == b.Bus && a.PhysicalBlock == b.PhysicalBlock && (a.SizeBytes == b.SizeBytes || grows && a.SizeBytes < b.SizeBytes)
		})
}

// started is the configuration that a process was started with; its zero value: that can't be read.
func (h home) started(file string) (c ipc.ProcessConfig) {
	if b, err := h.readOwn(file); err != nil || json.Unmarshal(b, &c) != nil {
		return ipc.ProcessConfig{}
	}
	return c
}
