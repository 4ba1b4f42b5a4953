package testbed

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
)

// Traffic returns the bytes that a machine has sent and received so far on a network. It counts whole Ethernet frames
// without their checksums.
func (m *Machine) Traffic(n Network) (sent, received uint64, err error) {
	i := slices.IndexFunc(m.ports, func(p port) bool { return p.network == n })
	if i < 0 {
		return 0, 0, fmt.Errorf("machine %s is not on the network %s", m.Name, n)
	}
	err = m.lab.inSwitchNamespace(func() error {
		link, err := netlink.LinkByName(m.ports[i].name)
		if err != nil {
			return fmt.Errorf("link %s: %w", m.ports[i].name, err)
		}
		s := link.Attrs().Statistics
		if s == nil {
			return fmt.Errorf("link %s has no statistics", m.ports[i].name)
		}
		sent, received = s.RxBytes, s.TxBytes // the counters belong to the switch's end
		return nil
	})
	return sent, received, err
}
