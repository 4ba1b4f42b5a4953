package guests

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/cluster/net/netmap"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// bridges asks the hosts for their bridge devices.
func (r *Registry) bridges() netmap.Bridges {
	return peers.Bridges(r.p.Reports.All(context.Background(), peers.ResponseTimeout))
}

// checkAddresses refuses a guest that would have the MAC address of another one on the same bridge, in any VLAN.
// Switches send frames to whichever of the two transmitted last, so a copy would steal the original's connections.
// Existing guests are not affected. It calls bridges only if an address occurs twice.
func checkAddresses(name string, nets []raftstate.NetSpec, guests []raftstate.Assignment, bridges func() netmap.Bridges) error {
	bridges = sync.OnceValue(bridges)
	for _, a := range guests {
		if a.Guest == name || a.IsTrial() {
			continue
		}
		for i, n := range nets {
			for _, o := range slices.Concat(a.Spec.Nets, a.Next().Nets) {
				if strings.EqualFold(n.MAC, o.MAC) && bridges().SameBridge(n, o) {
					return errdefs.At(raftstate.NetField(i, "mac"), fmt.Errorf("%w: NIC %d: the guest %s already has the MAC address %s on %q: choose another", errdefs.ErrRefused, i, a.Guest, o.MAC, o.Bridge))
				}
			}
		}
	}
	return nil
}
