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
	// Ports are the interfaces on a bridge that lead out of the machine.
	Ports []string
	// Inner says that a bridge without such a port has others, which lead into containers.
	Inner bool
	// Addresses are those that other machines can reach, the best one first, and Networks those in which they are.
	Addresses []netip.Addr
	Networks  []netip.Prefix
	// Leased are the addresses that expire, as those that DHCP gives.
	Leased []netip.Addr
	// Outward says that a default route leaves by it. Of several the best one comes first.
	Outward bool
	Use     Use
	Cards   []string // by which its frames leave the machine
	Mbps    int      // 0: unknown
}

// Use is what an interface can be proposed for.
type Use int

const (
	ForAll     Use = iota
	ForMembers     // to be reached by the other members, and not for copies of guests
	ForNothing
)

// Links looks at this machine's network.
func Links() ([]Link, error) {
	m, err := look("/sys")
	if err != nil {
		return nil, err
	}
	return m.Links(), nil
}

// SourceFor is the address of this machine from which it reaches another one; "": there is no way there.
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

// look asks the kernel. sysDir is where it tells of devices.
func look(sysDir string) (Machine, error) {
	var m Machine
	all, err := whole(netlink.LinkList)
	if err != nil {
		return m, fmt.Errorf("list the network interfaces: %w", err)
	}
	addresses, err := whole(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return m, fmt.Errorf("list the addresses: %w", err)
	}
	for _, l := range all {
		a := l.Attrs()
		i := Interface{
			Index: a.Index, Name: a.Name, Kind: l.Type(), Medium: a.EncapType, Master: a.MasterIndex, Lower: a.ParentIndex,
			Carrier: a.OperState != netlink.OperDown && a.OperState != netlink.OperLowerLayerDown,
		}
		if i.Kind == "device" { // the library's word for none
			i.Kind = ""
		}
		i.lookAtDevice(filepath.Join(sysDir, "class", "net", a.Name))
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

// lookAtDevice reads what only files tell. They may be those of another network namespace, with an interface of the same name.
func (i *Interface) lookAtDevice(dir string) {
	text := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, name)) // missing where it makes no sense
		return strings.TrimSpace(string(b))
	}
	if text("ifindex") != strconv.Itoa(i.Index) {
		return
	}
	if mbps, err := strconv.Atoi(text("speed")); err == nil && mbps > 0 { // -1: the driver does not know
		i.Mbps = mbps
	}
	if driver, err := os.Readlink(filepath.Join(dir, "device", "driver")); err == nil {
		i.Driver = filepath.Base(driver)
	}
	if cards, _ := filepath.Glob(filepath.Join(dir, "device", "physfn", "net", "*")); len(cards) == 1 {
		i.Physical = filepath.Base(cards[0])
	}
	_, err := os.Stat(filepath.Join(dir, "phy80211"))
	i.Radio = err == nil
}

// reachable takes over an address, if it is one at which others can reach this machine.
func reachable(a netlink.Addr) (Address, bool) {
	ip, ok := netip.AddrFromSlice(a.IP)
	ip = ip.Unmap()
	const unfit = unix.IFA_F_DEPRECATED | unix.IFA_F_DADFAILED
	second := a.Flags&unix.IFA_F_SECONDARY != 0 // of an IPv6 address the same bit says that it is a temporary one
	if !ok || !ip.IsGlobalUnicast() || a.Flags&unfit != 0 || second && ip.Is6() {
		return Address{}, false
	}
	bits, _ := a.Mask.Size()
	return Address{Prefix: netip.PrefixFrom(ip, bits), Secondary: second, Leased: a.Flags&unix.IFA_F_PERMANENT == 0}, true
}

func defaults() (all []Route, err error) {
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		routes, err := whole(func() ([]netlink.Route, error) { return netlink.RouteList(nil, family) })
		if err != nil {
			return nil, fmt.Errorf("list the routes: %w", err)
		}
		for _, r := range routes {
			if r.Dst != nil {
				if ones, _ := r.Dst.Mask.Size(); ones != 0 {
					continue
				}
			}
			if r.Type != unix.RTN_UNICAST { // it forbids the way
				continue
			}
			way := Route{Interface: r.LinkIndex, IPv6: family == unix.AF_INET6, Metric: r.Priority}
			if source, ok := netip.AddrFromSlice(r.Src); ok {
				way.Source = source.Unmap()
			}
			hops := r.MultiPath
			if len(hops) == 0 {
				hops = []*netlink.NexthopInfo{{LinkIndex: r.LinkIndex}}
			}
			for _, hop := range hops {
				way.Interface = hop.LinkIndex
				all = append(all, way)
			}
		}
	}
	return all, nil
}

// whole asks again where a list has changed while the kernel gave it, as on machines that start containers all the time.
func whole[T any](list func() ([]T, error)) (all []T, err error) {
	for range 5 {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			return all, err
		}
	}
	return all, nil // what is missing has come or gone just now
}
