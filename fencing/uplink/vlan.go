package uplink

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// FiltersVLANs reports whether a bridge has vlan_filtering enabled.
func FiltersVLANs(bridge netlink.Link) bool {
	b, ok := bridge.(*netlink.Bridge)
	return ok && b.VlanFiltering != nil && *b.VlanFiltering
}

// SetPortVLAN makes a port of a filtering bridge a tagged member of one VLAN and no other. With 0 it gets the
// membership of a new port.
func SetPortVLAN(port, bridge netlink.Link, vlan int) error {
	if !FiltersVLANs(bridge) {
		return nil
	}
	id, native := uint16(vlan), vlan == 0
	if pvid := bridge.(*netlink.Bridge).VlanDefaultPVID; native && pvid != nil {
		id = *pvid
	}
	all, err := netlink.BridgeVlanList()
	if err != nil {
		return err
	}
	for _, v := range all[int32(port.Attrs().Index)] {
		if v.Vid != id {
			if err := netlink.BridgeVlanDel(port, v.Vid, false, false, false, true); err != nil {
				return err
			}
		}
	}
	if id == 0 {
		return nil
	}
	return netlink.BridgeVlanAdd(port, id, native, native, false, true)
}

// VLANDevice returns the VLAN ID of a bridge whose uplinks are all VLAN interfaces, which tag its frames already.
// Otherwise it returns 0.
func (b Bridge) VLANDevice(links []netlink.Link) (id int) {
	for _, p := range b.Ports {
		i := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == p.Index })
		v, ok := links[i].(*netlink.Vlan)
		if !ok {
			return 0
		}
		id = v.VlanId
	}
	return id
}

// BlocksVLAN returns why the host's setup keeps a VLAN from passing through the bridge's uplinks, or "". members is
// netlink.BridgeVlanList, and is needed only for a bridge that filters VLANs.
func (b Bridge) BlocksVLAN(links []netlink.Link, members map[int32][]*nl.BridgeVlanInfo, vlan int) (why string) {
	for _, p := range b.Ports {
		// The kernel offers a frame to the VLAN interfaces of a NIC before its bridge.
		thief := slices.IndexFunc(links, func(l netlink.Link) bool {
			v, ok := l.(*netlink.Vlan)
			return ok && v.ParentIndex == p.Index && v.NetNsID < 0 && v.VlanId == vlan && v.VlanProtocol != netlink.VLAN_PROTOCOL_8021AD
		})
		switch {
		case thief >= 0:
			why = fmt.Sprintf("the interface %s takes the frames of VLAN %d before they reach the bridge: delete it, or connect guests to its bridge without a VLAN", links[thief].Attrs().Name, vlan)
		case FiltersVLANs(b.Link) && !slices.ContainsFunc(members[int32(p.Index)], func(v *nl.BridgeVlanInfo) bool { return int(v.Vid) == vlan }):
			why = fmt.Sprintf("the bridge filters VLANs, and its uplink is not in VLAN %d: `bridge vlan add dev %s vid %d`", vlan, textfmt.Shell(p.Name), vlan)
		default:
			return ""
		}
	}
	return why
}

// tagged adds the probe's VLAN tag to a frame, if it has one.
func (p *Probe) tagged(frame []byte) []byte {
	if p.vlan == 0 {
		return frame
	}
	return slices.Insert(frame, 12, 0x81, 0x00, byte(p.vlan>>8), byte(p.vlan))
}

// untagged reverses tagged. It returns nil for a frame of another VLAN.
func (p *Probe) untagged(frame []byte) []byte {
	be := binary.BigEndian
	switch {
	case p.vlan == 0:
		return frame
	case len(frame) < 18 || be.Uint16(frame[12:]) != unix.ETH_P_8021Q || int(be.Uint16(frame[14:])&0xfff) != p.vlan:
		return nil
	}
	return slices.Delete(frame, 12, 16)
}

// askInVLAN sends ARP requests from the probe's own port, since the host has no interface in the VLAN. The caller holds
// p.mu.
func (p *Probe) askInVLAN(whose netip.Addr, within time.Duration) (bool, error) {
	request := p.tagged(slices.Concat(bytes.Repeat([]byte{0xff}, 6), p.far, []byte{0x08, 0x06}, newARPRequest(p.far, netip.IPv4Unspecified(), whose)))
	b := make([]byte, 2048)
	const tries, most = 3, 1000 // frames
	for range tries {
		_, err := p.tap.Write(request)
		if err == nil {
			err = p.tap.SetReadDeadline(time.Now().Add(within / tries))
		}
		for frames := 0; err == nil && frames < most; frames++ {
			var n int
			n, err = p.tap.Read(b)
			if f := p.untagged(b[:max(n, 0)]); len(f) > 14 && binary.BigEndian.Uint16(f[12:]) == unix.ETH_P_ARP && isARPReply(f[14:], whose) {
				return true, nil
			}
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return false, fmt.Errorf("probe %v in VLAN %d: %w", whose, p.vlan, err)
		}
	}
	return false, nil
}
