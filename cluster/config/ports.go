package config

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/pollux-ha/pollux/internal/portrange"
)

// DefaultReplicationPorts has room for two processes of each of 200 guests, and for link measurements. It is below
// Linux's ephemeral ports. packaging/firewalld.xml repeats it.
const DefaultReplicationPorts = "28500-28999"

// Ports returns ReplicationPorts, or the zero Range if it is invalid.
func (c Config) Ports() portrange.Range {
	r, _ := portrange.Parse(c.ReplicationPorts) // Validate reports the error
	return r
}

func (c Config) validatePorts() error {
	if _, err := portrange.Parse(c.ReplicationPorts); err != nil {
		return fmt.Errorf("replication_ports = %q: %w", c.ReplicationPorts, err)
	}
	return nil
}

// sharedPorts warns of the daemon's own ports that a guest's process could take. It is no error, because a
// configuration of an earlier version may have them in the default range.
func (c Config) sharedPorts() (warnings []string) {
	c = c.WithDefaults()
	for _, own := range [][2]string{{"cluster_address", c.ClusterAddress}, {"gossip_address", c.GossipAddress}, {"api_address", c.APIAddress}} {
		a, err := netip.ParseAddrPort(own[1])
		if port := int(a.Port()); err == nil && c.Ports().Overlaps(portrange.Range{First: port, Last: port}) && slices.Contains(c.ReplicationAddresses, a.Addr().String()) {
			warnings = append(warnings, fmt.Sprintf("%s: port %d is in replication_ports (%s), so a guest's process may hold it when the daemon starts: change one of them", own[0], port, c.ReplicationPorts))
		}
	}
	return warnings
}
