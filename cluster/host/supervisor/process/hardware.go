package process

import (
	"encoding/json"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// MatchesSpec reports whether the process has the virtual hardware of s. A process gets its hardware at startup, and
// until it has a role it can only grow disks. One that does not match can therefore neither start the guest nor become
// a replica. A process with unknown hardware matches.
func (p *Process) MatchesSpec(s raftstate.Spec) bool {
	has, grows := p.spec, p.Supports(ipc.CapGrowDisks)
	_, status, _ := p.LastReport()
	retags := p.Supports(ipc.CommandVLANs) && status.Role != ipc.RoleWaiting // an idle process is replaced, so that the guest never starts in its former VLAN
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

// startupConfig returns the configuration that a process was started with, or the zero value if it is unreadable.
func (h hostIdentity) startupConfig(file string) (c ipc.ProcessConfig) {
	if b, err := h.readConfig(file); err != nil || json.Unmarshal(b, &c) != nil {
		return ipc.ProcessConfig{}
	}
	return c
}
