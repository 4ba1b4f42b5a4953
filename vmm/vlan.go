package vmm

import "net/netip"

// SetVLAN puts a NIC into a VLAN; see netio.Port.SetVLAN. It may be called at any time from any goroutine.
func (m *Machine) SetVLAN(nic int, id uint16) {
	if n, ok := m.devices.nets.at(nic); ok {
		n.SetVLAN(id)
	}
}

// NICState is a NIC's VLAN, and the IP addresses that the guest has been seen to use on it.
type NICState struct {
	VLAN      uint16
	Addresses []netip.Addr
}

// NICs returns the state of each NIC. It may be called at any time from any goroutine.
func (m *Machine) NICs() (all []NICState) {
	for _, n := range m.devices.nets.all() {
		all = append(all, NICState{n.VLAN(), n.Addresses()})
	}
	return all
}
