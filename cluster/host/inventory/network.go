package inventory

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

// networks returns the networks that the configuration names, and this host's other bridges.
func networks(cfg *config.Config) ([]hostinfo.Network, error) {
	links, err := uplink.Links()
	if err != nil {
		return nil, fmt.Errorf("list the interfaces: %w", err)
	}
	names := slices.Sorted(maps.Keys(cfg.Bridges))
	for _, l := range links {
		if name := l.Attrs().Name; l.Type() == "bridge" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	all := []hostinfo.Network{}
	for _, name := range names {
		n := hostinfo.Network{Name: name, Bridge: cfg.Bridge(name)}
		b := uplink.Find(links, n.Bridge)
		if n.Missing = b.Link == nil || b.Link.Type() != "bridge"; !n.Missing {
			n.MTU, n.Cut = b.Link.Attrs().MTU, b.DownReason()
		}
		all = append(all, n)
	}
	return all, nil
}

// Endpoints returns the interface of each replication address.
func Endpoints(addresses []string) ([]hostinfo.Link, error) {
	all := []hostinfo.Link{}
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the addresses: %w", err)
	}
	for _, address := range addresses {
		l := hostinfo.Link{Address: address}
		if i := slices.IndexFunc(list, func(a netlink.Addr) bool { return a.IP.String() == address }); i >= 0 {
			nic, err := netlink.LinkByIndex(list[i].LinkIndex)
			if err != nil {
				return nil, fmt.Errorf("inspect the interface of %s: %w", address, err)
			}
			l.Interface, l.MTU = nic.Attrs().Name, nic.Attrs().MTU
			if mbps, err := strconv.Atoi(readText(filepath.Join("/sys/class/net", l.Interface, "speed"))); err == nil && mbps > 0 {
				l.Mbps = mbps
			}
		}
		all = append(all, l)
	}
	return all, nil
}
