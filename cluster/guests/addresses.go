package guests

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

// checkAddresses refuses a guest that would have the MAC address of another one on the same network: switches send frames to whichever of the
// two has spoken last, so that a copy of a machine takes the connections of the original away. Guests that exist stay as they are.
func checkAddresses(name string, nets []pact.NetSpec, guests []pact.Assignment) error {
	for _, a := range guests {
		if a.Guest == name || a.IsTrial() {
			continue
		}
		for i, n := range nets {
			for _, o := range slices.Concat(a.Spec.Nets, a.Next().Nets) {
				if strings.EqualFold(n.MAC, o.MAC) && n.Bridge == o.Bridge {
					return refusal.At(pact.NetField(i, "mac"), fmt.Errorf("%w: NIC %d: the guest %s already has the MAC address %s on %q: choose another", refusal.ErrRefused, i, a.Guest, o.MAC, o.Bridge))
				}
			}
		}
	}
	return nil
}
