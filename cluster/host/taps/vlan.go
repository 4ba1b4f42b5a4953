package taps

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/fencing/uplink"
)

// vlanAlias starts the alias of a tap whose NIC has a VLAN. It shows a later daemon that the port's VLAN membership was
// not set by hand.
const vlanAlias = "VLAN "

// HasVLAN reports whether a tap was last set up for a NIC with a VLAN.
func HasVLAN(tap netlink.Link) bool { return strings.HasPrefix(tap.Attrs().Alias, vlanAlias) }

// FitVLAN sets up the bridge port of a NIC with a VLAN, or undoes that. The guest's process adds and removes the tags,
// so a plain bridge needs nothing. On one that filters VLANs, the port becomes a tagged member of that VLAN alone.
func FitVLAN(tap, bridge netlink.Link, vlan int) error {
	if vlan == 0 && !HasVLAN(tap) {
		return nil
	}
	alias := ""
	if vlan != 0 {
		alias = vlanAlias + strconv.Itoa(vlan)
	}
	err := uplink.SetPortVLAN(tap, bridge, vlan)
	if err == nil && tap.Attrs().Alias != alias {
		err = netlink.LinkSetAlias(tap, alias)
	}
	if err != nil {
		return fmt.Errorf("set the VLAN of the tap %s: %w", tap.Attrs().Name, err)
	}
	return nil
}

// Disconnect detaches the tap of a guest's NIC from its bridge.
func Disconnect(guest string, nic int) error {
	tap, err := netlink.LinkByName(Name(guest, nic))
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for the tap %s: %w", Name(guest, nic), err)
	}
	return Leave(tap)
}
