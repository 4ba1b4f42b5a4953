package dataplane

import (
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/netio"
)

// Filters pass unconverted between the spec and the machine, so this compiles only if both agree.
var _ = [1]struct{}{}[raftstate.UntaggedOnly-netio.UntaggedOnly]

// setVLANs handles ipc.CommandVLANs.
func (p *process) setVLANs(ids []int) {
	for i := range p.machine.NICs() {
		if id := ipc.VLANOf(ids, i); id == raftstate.UntaggedOnly || raftstate.CheckVLAN(id) == nil {
			p.machine.SetVLAN(i, uint16(id))
		}
	}
	p.notifyChange("")
}

// addNICStatus adds the NICs' VLANs to a status, and their IP addresses if the guest runs here.
func (p *process) addNICStatus(s *ipc.Status) {
	nics := p.machine.NICs()
	for i, n := range nics {
		if n.VLAN != 0 {
			if s.VLANs == nil {
				s.VLANs = make([]int, len(nics))
			}
			s.VLANs[i] = int(n.VLAN)
		}
		if s.Role == ipc.RolePrimary {
			for _, a := range n.Addresses {
				s.Addresses = append(s.Addresses, ipc.Address{Card: i, Address: a.String()})
			}
		}
	}
}
