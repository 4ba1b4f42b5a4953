package main

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/cluster/pact"
)

// describeNIC is a NIC's line in the details of a guest.
func describeNIC(number int, n pact.NetSpec, addresses []string) string {
	text := fmt.Sprintf("NIC %d: %s on %s", number, n.MAC, n.Bridge)
	if n.VLAN != 0 {
		text += fmt.Sprintf(", VLAN %d", n.VLAN)
	}
	if n.Pulled {
		text += ", disconnected"
	}
	if len(addresses) > 0 {
		text += "; IP " + strings.Join(addresses, ", ")
	}
	return text
}
