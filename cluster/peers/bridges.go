package peers

import (
	"maps"
	"strings"

	"github.com/pollux-ha/pollux/cluster/net/netmap"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// Bridges collects the hosts' bridge devices from their reports.
func Bridges(reports map[string]HostInfo) (all netmap.Bridges) {
	for _, info := range reports {
		if info.Role == pki.RoleWitness {
			continue
		}
		devices := map[string]string{}
		for network, n := range info.Networks { // until level 6: a host reports only the networks that are in use
			name, _, _ := strings.Cut(network, "/")
			devices[name] = n.Bridge
		}
		maps.Copy(devices, info.Bridges)
		all = append(all, devices)
	}
	return all
}
