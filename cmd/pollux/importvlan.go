package main

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// vlanInName finds a VLAN ID in the name of a port group, such as "VLAN 20" or "dmz-vlan0020".
var vlanInName = regexp.MustCompile(`(?i)vlan[ _-]?0*([1-9][0-9]{0,3})(?:$|[^0-9])`)

// planVLAN chooses an imported NIC's bridge and VLAN. target is what --bridge maps the NIC to, or else its source
// network. exact is true if the mapping names the NIC's VLAN or port group, in which case a bridge without a VLAN
// stands for that VLAN.
func (o *importer) planVLAN(m *importPlan, what string, n domain.Net, target string, exact bool) (bridge string, vlan int, err error) {
	source := n.Network
	if n.Part != "" {
		source += "/" + n.Part
	}
	bridge = target
	if target != n.Network { // a source network's own name may contain a slash
		var given *int
		if bridge, given, err = raftstate.ParseNetwork(target); err != nil {
			return "", 0, usagef("--bridge: %w", err)
		}
		if given != nil {
			return bridge, *given, nil
		}
	}
	mapping := func(vlan string) string { return textfmt.Shell("--bridge", source+"="+bridge+"/"+vlan) }
	hint := vlanInName.FindStringSubmatch(source)
	switch {
	case n.VLAN != 0 && (exact || o.isVLANBridge(bridge, n.VLAN, bridge != n.Network)):
		m.addNote(what+": VLAN "+strconv.Itoa(n.VLAN), "%s is taken to be a bridge for one VLAN, so the NIC adds no tag. If its uplink is a trunk, use %s", bridge, mapping(strconv.Itoa(n.VLAN)))
	case n.VLAN != 0:
		return bridge, n.VLAN, nil
	case exact:
	case hint != nil:
		m.addNote(what+": "+source, "the description has no VLAN ID, so the NIC is untagged. If this port group is VLAN %s and the bridge's uplink is a trunk, use %s", hint[1], mapping(hint[1]))
	case n.Part != "":
		m.addNote(what+": "+source, "the description has no VLAN ID for this port group, so the NIC is untagged. If it has one, such as 20, use %s", mapping("20"))
	}
	return bridge, 0, nil
}

// isVLANBridge reports whether a bridge tags its traffic by itself: its uplink on this host is a VLAN interface, or the
// user has mapped the network to a bridge that is named after the VLAN, such as br30 or vmbr0v30. Single digits are too
// common in the names of ordinary bridges.
func (o *importer) isVLANBridge(bridge string, vlan int, mapped bool) bool {
	if number := bridge[len(strings.TrimRight(bridge, "0123456789")):]; mapped && vlan > 9 && strings.TrimLeft(number, "0") == strconv.Itoa(vlan) {
		return true
	}
	if o.host == nil {
		return false
	}
	links, err := uplink.Links()
	return err == nil && uplink.Find(links, o.host.Bridge(bridge)).VLANDevice(links) != 0
}
