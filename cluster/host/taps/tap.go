// Package taps creates and removes the taps that connect guests to a host's bridges.
//
// A tap outlives the processes that open it, so the guest's next process finds it in place. The bridges remain the
// host's: each keeps its MAC address and MTU as guests come and go.
package taps

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"net"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// defaultMTU is the MTU, in bytes, of a guest that is given none.
const defaultMTU = 1500

// namePrefix starts the names of all taps.
const namePrefix = "px"

// Name returns the name of a NIC's tap. It is the same on every host, and short enough for Linux.
func Name(guest string, nic int) string {
	h := fnv.New64a()
	h.Write([]byte(guest))
	return fmt.Sprintf(namePrefix+"%010x%d", h.Sum64()&0xff_ffff_ffff, nic)
}

// Prepare creates a guest's taps, attaches them to their bridges, and returns their names.
func Prepare(cfg *config.Config, a raftstate.Assignment) ([]string, error) {
	var names []string
	for i, n := range a.Spec.Nets {
		name := Name(a.Guest, i)
		if err := prepareTap(name, cfg.Bridge(n.Bridge), n); err != nil {
			return nil, fmt.Errorf("NIC %d: %w", i, err)
		}
		names = append(names, name)
	}
	return names, nil
}

// FindBridge returns the bridge for a NIC, or an error if the NIC can't use it.
func FindBridge(bridge string, n raftstate.NetSpec) (netlink.Link, error) {
	alias := n.Bridge
	br, err := netlink.LinkByName(bridge)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil, fmt.Errorf("this host has no bridge %q (for %q): create it (`ip link add %s type bridge`), or map %q to another under [bridges]", bridge, alias, textfmt.Shell(bridge), alias)
	}
	if err != nil {
		return nil, fmt.Errorf("look for the bridge %q: %w", bridge, err)
	}
	if br.Type() != "bridge" {
		return nil, fmt.Errorf("%q is not a bridge but a %s; map %q to a bridge under [bridges]", bridge, br.Type(), alias)
	}
	if have := br.Attrs().MTU; n.MTU > have {
		return nil, fmt.Errorf("the bridge %q has an MTU of %d, the guest's NIC %d: raise the bridge's (`ip link set %s mtu %d`), or create the guest with a lower one",
			bridge, have, n.MTU, textfmt.Shell(bridge), n.MTU)
	}
	return br, nil
}

// prepareTap creates a tap and attaches it to its bridge.
func prepareTap(name, bridge string, n raftstate.NetSpec) error {
	br, err := FindBridge(bridge, n)
	if err != nil {
		return err
	}
	tap, err := findTap(name)
	if err != nil {
		return err
	}
	links, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("list the network interfaces: %w", err)
	}
	if err := FitMTU(tap, br, links, n.MTU); err != nil { // before it joins the bridge
		return err
	}
	if n.Pulled {
		if err := Leave(tap); err != nil {
			return err
		}
		return setUp(tap) // the guest's frames are dropped; a tap that is down would look like a broken NIC
	}
	if tap.Attrs().MasterIndex != br.Attrs().Index {
		err = Join(tap, br, n.MAC)
	} else if err = EnsureMAC(tap, br, n.MAC); err == nil {
		err = setUp(tap)
	}
	if err != nil {
		return err
	}
	return FitVLAN(tap, br, n.VLAN)
}

// FitMTU gives a tap the MTU of the other ports of its bridge. A bridge without an explicit MTU takes the smallest of
// its ports', so a smaller tap would make the host and all others on it send smaller packets. guestMTU is the MTU
// advertised to the guest, or 0.
func FitMTU(tap, bridge netlink.Link, links []netlink.Link, guestMTU int) error {
	others := 0
	for _, l := range links {
		if a := l.Attrs(); a.MasterIndex == bridge.Attrs().Index && !strings.HasPrefix(a.Name, namePrefix) && (others == 0 || a.MTU < others) {
			others = a.MTU
		}
	}
	mtu := max(guestMTU, defaultMTU, others, bridge.Attrs().MTU)
	if tap.Attrs().MTU == mtu {
		return nil
	}
	if err := netlink.LinkSetMTU(tap, mtu); err != nil {
		return fmt.Errorf("give the tap %s an MTU of %d: %w", tap.Attrs().Name, mtu, err)
	}
	return nil
}

// Join attaches a tap to a bridge. guest is the MAC address of the guest's NIC.
func Join(tap, bridge netlink.Link, guest string) error {
	mac, err := tapMAC(guest)
	if err == nil {
		err = netlink.LinkSetHardwareAddr(tap, mac)
	}
	if err != nil {
		return fmt.Errorf("give the tap %s its address: %w", tap.Attrs().Name, err)
	}
	if err := netlink.LinkSetMaster(tap, bridge); err != nil {
		return fmt.Errorf("put the tap %s on the bridge %s: %w", tap.Attrs().Name, bridge.Attrs().Name, err)
	}
	return setUp(tap)
}

// Leave detaches a tap from its bridge.
func Leave(tap netlink.Link) error {
	if tap.Attrs().MasterIndex == 0 {
		return nil
	}
	if err := netlink.LinkSetNoMaster(tap); err != nil {
		return fmt.Errorf("take the tap %s off its bridge: %w", tap.Attrs().Name, err)
	}
	return nil
}

func setUp(tap netlink.Link) error {
	if err := netlink.LinkSetUp(tap); err != nil {
		return fmt.Errorf("set the tap %s up: %w", tap.Attrs().Name, err)
	}
	return nil
}

// EnsureMAC gives an attached tap its proper MAC address; before level 2 it may have a random one. If the bridge has
// adopted the old address, it is pinned there, because the host's neighbours know the host by it.
func EnsureMAC(tap, bridge netlink.Link, guest string) error {
	mac, err := tapMAC(guest)
	have := tap.Attrs().HardwareAddr
	if err != nil || bytes.Equal(have, mac) || tap.Attrs().MasterIndex != bridge.Attrs().Index {
		return err
	}
	if bytes.Equal(have, bridge.Attrs().HardwareAddr) {
		if err := netlink.LinkSetHardwareAddr(bridge, have); err != nil { // an explicit address does not change with the ports
			return fmt.Errorf("pin the MAC address of the bridge %s: %w", bridge.Attrs().Name, err)
		}
	}
	if err := netlink.LinkSetHardwareAddr(tap, mac); err != nil {
		return fmt.Errorf("give the tap %s its address: %w", tap.Attrs().Name, err)
	}
	return nil
}

// tapMAC derives a tap's MAC address from that of the guest's NIC. It is higher than those of most physical NICs: a
// bridge without its own address takes the lowest of its ports', and would otherwise change it with each guest.
func tapMAC(guest string) (net.HardwareAddr, error) {
	mac, err := net.ParseMAC(guest)
	if err != nil {
		return nil, err
	}
	const high, other = 0xfe, 0xfa
	if mac[0] == high { // it must differ from the guest's
		mac[0] = other
	} else {
		mac[0] = high
	}
	return mac, nil
}

// findTap returns a tap, creating it if needed. It is always multi-queue, so that the daemon can hold a queue too
// (OpenIdleQueue). A single-queue tap that an earlier version has left is replaced.
func findTap(name string) (netlink.Link, error) {
	tap, err := netlink.LinkByName(name)
	if _, ok := tap.(*netlink.Tuntap); ok && !IsMultiQueue(tap) {
		if err := netlink.LinkDel(tap); err != nil {
			return nil, fmt.Errorf("remove the tap %s, which has a single queue: %w", name, err)
		}
		tap, err = netlink.LinkByName(name)
	}
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		t := &netlink.Tuntap{
			LinkAttrs: netlink.LinkAttrs{Name: name},
			Mode:      netlink.TUNTAP_MODE_TAP,
			Flags:     netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR | netlink.TUNTAP_MULTI_QUEUE,
			Queues:    1, // the process that opens it chooses the number
		}
		if err := netlink.LinkAdd(t); err != nil {
			return nil, fmt.Errorf("create the tap %s: %w", name, err)
		}
		for _, f := range t.Fds {
			f.Close()
		}
		tap, err = netlink.LinkByName(name)
	}
	if err != nil {
		return nil, fmt.Errorf("look for the tap %s: %w", name, err)
	}
	return tap, nil
}

// Remove deletes a guest's taps.
func Remove(a raftstate.Assignment) error { return RemoveFrom(a.Guest, 0) }
