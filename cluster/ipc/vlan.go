package ipc

import (
	"net/netip"
	"slices"
)

// CommandVLANs sets the VLAN of each NIC. A process does not take VLAN changes from its assignment: the daemon first
// takes the tap off its bridge, so that a NIC that changes both is never on the old bridge with the new VLAN, or the
// other way round.
const CommandVLANs = "vlans"

// CapUntaggedOnly is in Hello.Capabilities if the process supports raftstate.UntaggedOnly.
const CapUntaggedOnly = "untagged"

// VLANOf returns a NIC's entry in Command.VLANs or Status.VLANs, which is its raftstate.NetSpec.Filter.
func VLANOf(ids []int, nic int) int {
	if nic < len(ids) {
		return ids[nic]
	}
	return 0
}

// Address is an IP address that a guest has used on a NIC.
type Address struct {
	Card    int    `json:"card"`
	Address string `json:"address"`
}

// MaxAddresses is how many addresses of one NIC are shown.
const MaxAddresses = 8

// ValidAddresses returns the entries of s.Addresses that are valid IP addresses of one of the first nics NICs, in
// canonical form and at most MaxAddresses per NIC.
func (s *Status) ValidAddresses(nics int) (valid []Address) {
	counts := make([]int, nics)
	for _, a := range s.Addresses {
		ip, err := netip.ParseAddr(a.Address)
		if err != nil || ip.Zone() != "" || a.Card < 0 || a.Card >= nics || counts[a.Card] == MaxAddresses {
			continue
		}
		if a.Address = ip.String(); !slices.Contains(valid, a) {
			valid = append(valid, a)
			counts[a.Card]++
		}
	}
	return valid
}
