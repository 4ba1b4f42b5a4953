package console

import (
	"fmt"
	"net/netip"
	"slices"
)

// IPs returns the guest's IP addresses on one NIC.
func (g Guest) IPs(nic int) (all []string) {
	for _, a := range g.Addresses {
		if a.Card == nic {
			all = append(all, a.Address)
		}
	}
	return all
}

// IPSummary is for lists: the guest's first IP address, preferably IPv4, and the number of others, as in "10.0.20.5
// +2". It is empty if none is known.
func (g Guest) IPSummary() string {
	var all []netip.Addr
	for _, a := range g.Addresses {
		if ip, err := netip.ParseAddr(a.Address); err == nil {
			all = append(all, ip.WithZone(""))
		}
	}
	if len(all) == 0 {
		return ""
	}
	first := all[max(0, slices.IndexFunc(all, netip.Addr.Is4))]
	if len(all) == 1 {
		return first.String()
	}
	return fmt.Sprintf("%s +%d", first, len(all)-1)
}
