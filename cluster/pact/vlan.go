package pact

import (
	"fmt"
	"strconv"
	"strings"
)

// MaxVLAN is the highest VLAN ID. IEEE 802.1Q reserves 4095.
const MaxVLAN = 4094

// NoVLAN is how users write that a NIC has no VLAN.
const NoVLAN = "none"

// CheckVLAN validates a NetSpec's VLAN.
func CheckVLAN(id int) error {
	if id < 0 || id > MaxVLAN {
		return fmt.Errorf("vlan = %d: a VLAN ID is between 1 and %d", id, MaxVLAN)
	}
	return nil
}

// ParseVLAN reads a VLAN ID. NoVLAN and 0 both mean none.
func ParseVLAN(text string) (int, error) {
	if text == NoVLAN {
		return 0, nil
	}
	id, err := strconv.ParseUint(text, 10, 16)
	if err != nil || id > MaxVLAN {
		return 0, fmt.Errorf("expected a VLAN ID from 1 to %d, or %s", MaxVLAN, NoVLAN)
	}
	return int(id), nil
}

// Network names the NIC's broadcast domain: "lan", or "lan/20" for a VLAN. Bridge names cannot contain a slash.
func (n NetSpec) Network() string {
	if n.VLAN == 0 {
		return n.Bridge
	}
	return n.Bridge + "/" + strconv.Itoa(n.VLAN)
}

// ParseNetwork reads BRIDGE or BRIDGE/VLAN. vlan is nil if only a bridge is given. The bridge name is not validated.
func ParseNetwork(text string) (bridge string, vlan *int, err error) {
	bridge, tag, tagged := strings.Cut(text, "/")
	if !tagged {
		return bridge, nil, nil
	}
	id, err := ParseVLAN(tag)
	if err != nil || bridge == "" {
		return "", nil, fmt.Errorf("network %.80q: expected BRIDGE, BRIDGE/%s, or BRIDGE/VLAN with a VLAN ID from 1 to %d", text, NoVLAN, MaxVLAN)
	}
	return bridge, &id, nil
}

// MoveTo connects the NIC to BRIDGE, keeping its VLAN, or to BRIDGE/VLAN.
func (n *NetSpec) MoveTo(network string) error {
	bridge, vlan, err := ParseNetwork(network)
	if err != nil {
		return err
	}
	if n.Bridge = bridge; vlan != nil {
		n.VLAN = *vlan
	}
	return nil
}

// MoveToMapped is MoveTo for a mapping of the NIC's own VLAN, such as lan/20=br20. There a bare bridge stands for that VLAN, so the NIC adds no tag.
func (n *NetSpec) MoveToMapped(network string) error {
	n.VLAN = 0
	return n.MoveTo(network)
}

// VLANs returns the VLAN of each NIC, or nil if none has one.
func (s Spec) VLANs() (ids []int) {
	for i, n := range s.Nets {
		if n.VLAN != 0 {
			if ids == nil {
				ids = make([]int, len(s.Nets))
			}
			ids[i] = n.VLAN
		}
	}
	return ids
}
