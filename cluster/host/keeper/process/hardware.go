package process

import (
	"encoding/json"
	"slices"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// Suits says whether the process has the hardware that its guest has now. It gets that at its start, and until it has a role it can only make disks larger. So one that has
// other hardware is of no use any more: neither can the guest start in it, nor can it become a replica. Where nobody knows what it has, it suits.
func (p *Process) Suits(s pact.Spec) bool {
	has, grows := p.spec, p.Follows(link.GrowsDisks)
	_, status, _ := p.Said()
	retags := p.Follows(link.OrderVLANs) && status.Role != link.RoleWaiting // an idle process is replaced, so that the guest never starts in its former VLAN
	return has.MemoryBytes == 0 || has.MemoryBytes == s.MemoryBytes && has.CPUs == s.CPUs && has.Clock == s.Clock && has.Identity == s.Identity &&
		has.CDROM.Empty() == s.CDROM.Empty() && has.Trust == s.Trust && has.Screen == s.Screen && has.SameBoot(s) &&
		slices.EqualFunc(has.Nets, s.Nets, func(a, b pact.NetSpec) bool {
			return a.MAC == b.MAC && a.Model == b.Model && a.Place == b.Place && (a.Filter() == b.Filter() || retags)
		}) &&
		slices.Equal(has.DiskIDs(), s.DiskIDs()) &&
		slices.EqualFunc(has.Disks, s.Disks, func(a, b pact.DiskSpec) bool {
			return a.Place == b.Place && a.Bus == b.Bus && a.PhysicalBlock == b.PhysicalBlock && (a.SizeBytes == b.SizeBytes || grows && a.SizeBytes < b.SizeBytes)
		})
}

// started is the configuration that a process was started with; its zero value: that can't be read.
func (h home) started(file string) (c link.ProcessConfig) {
	if b, err := h.readOwn(file); err != nil || json.Unmarshal(b, &c) != nil {
		return link.ProcessConfig{}
	}
	return c
}
