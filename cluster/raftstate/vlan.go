package raftstate

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxVLAN is the highest VLAN ID. IEEE 802.1Q reserves 4095.
const MaxVLAN = 4094

// Trunk is the VLAN ID that requests all frames, tagged or not, as in VMware. It is never stored.
const Trunk = 4095

// UntaggedOnly is the Filter of a NIC that carries only untagged frames.
const UntaggedOnly = 4096

// User-facing names for VLAN 0 and Trunk.
const (
	NoVLAN    = "none"
	TrunkVLAN = "trunk"
)

// CheckVLAN validates a NetSpec's VLAN.
func CheckVLAN(id int) error {
	if id < 0 || id > MaxVLAN {
		return fmt.Errorf("vlan = %d: a VLAN ID is between 1 and %d", id, MaxVLAN)
	}
	return nil
}

// ParseVLAN reads the VLAN of a request. NoVLAN and 0 both mean none.
func ParseVLAN(text string) (int, error) {
	switch text {
	case NoVLAN:
		return 0, nil
	case TrunkVLAN:
		return Trunk, nil
	}
	id, err := strconv.ParseUint(text, 10, 16)
	if err != nil || id > MaxVLAN {
		return 0, fmt.Errorf("expected a VLAN ID from 1 to %d, %s or %s", MaxVLAN, NoVLAN, TrunkVLAN)
	}
	return int(id), nil
}

// FormatVLAN reverses ParseVLAN.
func FormatVLAN(id int) string {
	if id == Trunk {
		return TrunkVLAN
	}
	return strconv.Itoa(id)
}

// SetVLAN stores the VLAN of a request: an ID, 0 for untagged frames only, or Trunk.
func (n *NetSpec) SetVLAN(id int) {
	if n.VLAN, n.Untagged = id, id == 0; id == Trunk {
		n.VLAN = 0
	}
}

// IsTrunk reports whether a stored NIC carries all VLANs. This includes every NIC without a VLAN that was
// stored before level 6.
func (n NetSpec) IsTrunk() bool { return n.Filter() == 0 }

// StoredVLANs converts the spec of a request for a new guest to its stored form.
func (s Spec) StoredVLANs() Spec {
	s.Nets = storedVLANs(s.Nets)
	return s
}

// StoredVLANs converts a requested change to the form of a command.
func (h Hardware) StoredVLANs() Hardware {
	h.AddCards, h.Cards = storedVLANs(h.AddCards), slices.Clone(h.Cards)
	for i, c := range h.Cards {
		var n NetSpec
		if c.VLAN != nil {
			n.SetVLAN(*c.VLAN)
			h.Cards[i].VLAN = &n.VLAN
		}
		h.Cards[i].Untagged = n.Untagged
	}
	return h
}

func storedVLANs(nics []NetSpec) []NetSpec {
	nics = slices.Clone(nics)
	for i := range nics {
		nics[i].SetVLAN(nics[i].VLAN)
	}
	return nics
}

// Network names the NIC's broadcast domain: "lan", or "lan/20" for a VLAN. Bridge names cannot contain a slash.
func (n NetSpec) Network() string {
	if n.VLAN == 0 {
		return n.Bridge
	}
	return n.Bridge + "/" + FormatVLAN(n.VLAN)
}

// ParseNetwork reads BRIDGE or BRIDGE/VLAN. vlan is nil if only a bridge is given. The bridge name is not validated.
func ParseNetwork(text string) (bridge string, vlan *int, err error) {
	bridge, tag, tagged := strings.Cut(text, "/")
	if !tagged {
		return bridge, nil, nil
	}
	id, err := ParseVLAN(tag)
	if err != nil || bridge == "" {
		return "", nil, fmt.Errorf("network %.80q: expected BRIDGE, BRIDGE/%s, BRIDGE/%s, or BRIDGE/VLAN with a VLAN ID from 1 to %d", text, NoVLAN, TrunkVLAN, MaxVLAN)
	}
	return bridge, &id, nil
}

// MoveTo connects a stored NIC to BRIDGE, keeping its VLAN, or to BRIDGE/VLAN.
func (n *NetSpec) MoveTo(network string) error {
	bridge, vlan, err := ParseNetwork(network)
	if err != nil {
		return err
	}
	if n.Bridge = bridge; vlan != nil {
		n.SetVLAN(*vlan)
	}
	return nil
}

// MoveToMapped is like MoveTo, for a mapping that names the NIC's own VLAN, such as lan/20=br20. There a bare bridge
// stands for that VLAN, so the NIC adds no tag.
func (n *NetSpec) MoveToMapped(network string) error {
	if !n.IsTrunk() {
		n.SetVLAN(0)
	}
	return n.MoveTo(network)
}

// Filter returns the VLAN filter that the data plane applies: a VLAN ID, UntaggedOnly, or 0 for a trunk.
func (n NetSpec) Filter() int {
	if n.Untagged {
		return UntaggedOnly
	}
	return n.VLAN
}

// VLANs returns the Filter of each NIC, or nil if all are trunks.
func (s Spec) VLANs() (ids []int) {
	for i, n := range s.Nets {
		if !n.IsTrunk() {
			if ids == nil {
				ids = make([]int, len(s.Nets))
			}
			ids[i] = n.Filter()
		}
	}
	return ids
}
