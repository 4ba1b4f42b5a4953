package uplink

import (
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

// Lane is an uplink, by its interface index, and a VLAN tag on its wire. Tag 0 means untagged.
type Lane struct{ Port, Tag int }

// Path describes how the frames of one guest network leave and enter the host.
type Path struct {
	// MAC is the address of an uplink. With it, switches learn no new address per VLAN or restart, and the bridge
	// passes replies to no guest.
	MAC     net.HardwareAddr
	Out, In []Lane
}

// Path returns the path of a VLAN through the forwarding uplinks; 0 means NICs without a VLAN. members is as for
// BlocksVLAN.
func (b Bridge) Path(links []netlink.Link, states map[int]State, members map[int32][]*nl.BridgeVlanInfo, vlan int) (p Path) {
	filters := FiltersVLANs(b.Link)
	if filters && vlan == 0 {
		if pvid := b.Link.(*netlink.Bridge).VlanDefaultPVID; pvid != nil {
			vlan = int(*pvid)
		}
	}
	for _, port := range b.Ports {
		link := links[slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == port.Index })]
		if tunnel, is := link.(*netlink.Vxlan); is && tunnel.FlowBased {
			return Path{} // only the bridge can map a VLAN to its tunnel
		}
		in := members[int32(port.Index)]
		i := slices.IndexFunc(in, func(v *nl.BridgeVlanInfo) bool { return int(v.Vid) == vlan })
		if !port.Up || states[port.Index] != Forwarding || filters && i < 0 {
			continue
		}
		lane := Lane{port.Index, vlan}
		if p.In = append(p.In, lane); filters && in[i].PortVID() {
			p.In = append(p.In, Lane{port.Index, 0})
		}
		if filters && in[i].EngressUntag() {
			lane.Tag = 0
		}
		if p.Out = append(p.Out, lane); p.MAC == nil {
			p.MAC = link.Attrs().HardwareAddr
		}
	}
	return p
}
