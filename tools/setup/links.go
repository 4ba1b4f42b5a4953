package setup

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Link is a network interface of this machine.
type Link struct {
	Name   string
	Bridge bool
	Up     bool
	// Ports are a bridge's uplinks: its ports that lead out of the machine.
	Ports []string
	// Inner is true if a bridge has no uplink, but has ports that lead into containers.
	Inner bool
	// Addresses are those that other machines can reach, the best first. Networks are their subnets.
	Addresses []netip.Addr
	Networks  []netip.Prefix
	// Leased are the addresses that expire, such as those from DHCP.
	Leased []netip.Addr
	// Outward is true if a default route uses the interface. Of several such links, the best comes first.
	Outward bool
	Use     Use
	NICs    []string // the physical NICs that carry its frames
	Mbps    int      // 0 if unknown
}

// Use is what an interface can be proposed for.
type Use int

const (
	ForAll     Use = iota
	ForMembers     // for traffic between members, but not for replication
	ForNothing
)

// Links returns this machine's network interfaces.
func Links() ([]Link, error) {
	m, err := readNetwork("/sys")
	if err != nil {
		return nil, err
	}
	return m.Links(), nil
}

// SourceFor returns the local source address for reaching address, or "" if there is no route.
func SourceFor(address string) string {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return ""
	}
	routes, err := netlink.RouteGet(to.Addr().AsSlice())
	if err != nil || len(routes) == 0 {
		return ""
	}
	from, _ := netip.AddrFromSlice(routes[0].Src)
	return from.Unmap().String()
}

// readNetwork queries the kernel for interfaces, addresses and default routes. sysDir is the mount point of sysfs.
func readNetwork(sysDir string) (Machine, error) {
	var m Machine
	all, err := retryDump(netlink.LinkList)
	if err != nil {
		return m, fmt.Errorf("list the network interfaces: %w", err)
	}
	addresses, err := retryDump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return m, fmt.Errorf("list the addresses: %w", err)
	}
	for _, l := range all {
		a := l.Attrs()
		i := Interface{
			Index: a.Index, Name: a.Name, Kind: l.Type(), Medium: a.EncapType, Master: a.MasterIndex, Lower: a.ParentIndex,
			Carrier: a.OperState != netlink.OperDown && a.OperState != netlink.OperLowerLayerDown,
		}
		if i.Kind == "device" { // the library's value for no kind
			i.Kind = ""
		}
		i.readSysfs(filepath.Join(sysDir, "class", "net", a.Name))
		for _, one := range addresses {
			if one.LinkIndex != a.Index {
				continue
			}
			if address, ok := reachable(one); ok {
				i.Addresses = append(i.Addresses, address)
			}
		}
		m.Interfaces = append(m.Interfaces, i)
	}
	m.Defaults, err = defaults()
	return m, err
}

// readSysfs reads the attributes that only sysfs has. It checks the index first, because sysfs may belong to another
// network namespace with an interface of the same name.
func (i *Interface) readSysfs(dir string) {
	text := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, name)) // missing where it does not apply
		return strings.TrimSpace(string(b))
	}
	if text("ifindex") != strconv.Itoa(i.Index) {
		return
	}
	if mbps, err := strconv.Atoi(text("speed")); err == nil && mbps > 0 { // -1 if the driver does not know
		i.Mbps = mbps
	}
	if driver, err := os.Readlink(filepath.Join(dir, "device", "driver")); err == nil {
		i.Driver = filepath.Base(driver)
	}
	if nics, _ := filepath.Glob(filepath.Join(dir, "device", "physfn", "net", "*")); len(nics) == 1 {
		i.Physical = filepath.Base(nics[0])
	}
	_, err := os.Stat(filepath.Join(dir, "phy80211"))
	i.Radio = err == nil
}

// reachable converts an address, and reports whether other machines can reach this one at it.
func reachable(a netlink.Addr) (Address, bool) {
	ip, ok := netip.AddrFromSlice(a.IP)
	ip = ip.Unmap()
	const unfit = unix.IFA_F_DEPRECATED | unix.IFA_F_DADFAILED
	second := a.Flags&unix.IFA_F_SECONDARY != 0 // for IPv6, the same bit marks a temporary address
	if !ok || !ip.IsGlobalUnicast() || a.Flags&unfit != 0 || second && ip.Is6() {
		return Address{}, false
	}
	bits, _ := a.Mask.Size()
	return Address{Prefix: netip.PrefixFrom(ip, bits), Secondary: second, Leased: a.Flags&unix.IFA_F_PERMANENT == 0}, true
}

func defaults() (all []Route, err error) {
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		routes, err := retryDump(func() ([]netlink.Route, error) { return netlink.RouteList(nil, family) })
		if err != nil {
			return nil, fmt.Errorf("list the routes: %w", err)
		}
		for _, r := range routes {
			if r.Dst != nil {
				if ones, _ := r.Dst.Mask.Size(); ones != 0 {
					continue
				}
			}
			if r.Type != unix.RTN_UNICAST { // such as a blackhole or unreachable route
				continue
			}
			route := Route{Interface: r.LinkIndex, IPv6: family == unix.AF_INET6, Metric: r.Priority}
			if source, ok := netip.AddrFromSlice(r.Src); ok {
				route.Source = source.Unmap()
			}
			hops := r.MultiPath
			if len(hops) == 0 {
				hops = []*netlink.NexthopInfo{{LinkIndex: r.LinkIndex}}
			}
			for _, hop := range hops {
				route.Interface = hop.LinkIndex
				all = append(all, route)
			}
		}
	}
	return all, nil
}

// retryDump repeats a netlink dump that a concurrent change has interrupted, as happens on machines that start
// containers constantly.
func retryDump[T any](list func() ([]T, error)) (all []T, err error) {
	for range 5 {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			return all, err
		}
	}
	return all, nil // only entries that have just changed can be missing
}
