package dataplane

import (
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/vmm/netio"
)

// Filters pass unconverted between the spec and the machine, so this compiles only if both agree.
var _ = [1]struct{}{}[pact.UntaggedOnly-netio.UntaggedOnly]

// setVLANs follows link.OrderVLANs.
func (p *process) setVLANs(ids []int) {
	for i := range p.machine.NICs() {
		if id := link.VLANOf(ids, i); id == pact.UntaggedOnly || pact.CheckVLAN(id) == nil {
			p.machine.SetVLAN(i, uint16(id))
		}
	}
	p.change("")
}

// tellNICs adds the NICs' VLANs to a status, and their IP addresses if the guest runs here.
func (p *process) tellNICs(s *link.Status) {
	nics := p.machine.NICs()
	for i, n := range nics {
		if n.VLAN != 0 {
			if s.VLANs == nil {
				s.VLANs = make([]int, len(nics))
			}
			s.VLANs[i] = int(n.VLAN)
		}
		if s.Role == link.RolePrimary {
			for _, a := range n.Addresses {
				s.Addresses = append(s.Addresses, link.Address{Card: i, Address: a.String()})
			}
		}
	}
}
