// Package netmap decides whether NICs share a network. Guests name their networks, and each host maps those names to
// bridge devices, so two names can mean one network. It is pure.
package netmap

import (
	"cmp"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Bridges has, for each host, the bridge device of each network name. A name that is missing is the device's own.
type Bridges []map[string]string

// SameBridge reports whether two NICs are on the same bridge device on any host.
func (all Bridges) SameBridge(a, b raftstate.NetSpec) bool {
	return a.Bridge == b.Bridge || slices.ContainsFunc(all, func(devices map[string]string) bool {
		return cmp.Or(devices[a.Bridge], a.Bridge) == cmp.Or(devices[b.Bridge], b.Bridge)
	})
}

// SameVLAN reports whether frames that two guests send without a tag arrive in the same network.
func (all Bridges) SameVLAN(a, b raftstate.NetSpec) bool {
	return a.VLAN == b.VLAN && all.SameBridge(a, b)
}

// Overlap reports whether two NICs can reach a common network. A trunk reaches every VLAN of its bridge.
func (all Bridges) Overlap(a, b raftstate.NetSpec) bool {
	return (a.VLAN == b.VLAN || a.IsTrunk() || b.IsTrunk()) && all.SameBridge(a, b)
}
