package setup

import (
	"cmp"
	"net/netip"
	"slices"
)

// Machine is a machine's network as the kernel reports it. Links derives what can be proposed.
type Machine struct {
	Interfaces []Interface
	Defaults   []Route // the default routes
}

// Interface is one network interface.
type Interface struct {
	Index int
	Name  string
	// Kind is the type of a virtual interface, as `ip -d link` shows it. It is empty for a physical NIC.
	Kind string
	// Medium is the kernel's name for the link type: "ether", "infiniband", "loopback".
	Medium string
	// Master is the index of the bridge, bond or VRF that it belongs to. Lower is that of its parent, such as a VLAN's
	// NIC. Each is 0 if there is none.
	Master, Lower int
	Carrier       bool
	Mbps          int    // 0 if unknown
	Driver        string // of a physical NIC
	Physical      string // the physical function, if this is an SR-IOV virtual function
	Radio         bool
	Addresses     []Address // in the kernel's order
}

// Address is an address that other machines may be able to reach.
type Address struct {
	netip.Prefix
	Secondary bool // the interface already had an address in this subnet
	Leased    bool // it expires, as those from DHCP do
}

// Route is a default route.
type Route struct {
	Interface int
	IPv6      bool
	Metric    int
	Source    netip.Addr // the preferred source address, if set
}

// The kinds of interfaces through which frames leave the machine, if a NIC is below them. All others lead to something
// inside the machine, or through a tunnel whose address lasts only as long as the process that creates it.
const (
	bridgeKind  = "bridge"
	openVSwitch = "openvswitch"
)

var (
	// masterKinds consist of the interfaces whose master they are. stackedKinds sit on one parent interface.
	masterKinds  = []string{bridgeKind, "bond", "team"}
	stackedKinds = []string{"vlan", "ipoib", "macsec"}
	// containerKinds lead into containers. A machine without a physical NIC is itself a container, and has these in
	// place of NICs.
	containerKinds = []string{"veth", "macvlan", "macvtap", "ipvlan", "ipvtap", "netkit"}
	// usbDrivers drive NICs that another computer emulates over USB, namely the server's BMC.
	usbDrivers = []string{"cdc_ether", "cdc_eem", "cdc_ncm", "cdc_subset", "rndis_host"}
	// modemDrivers drive modems for mobile networks, where the machine cannot receive connections.
	modemDrivers = []string{"qmi_wwan", "cdc_mbim", "huawei_cdc_ncm", "sierra_net", "mhi_net", "iosm", "mtk_t7xx"}
)

// maxLayers limits the depth of stacked interfaces.
const maxLayers = 8

// Links returns the machine's interfaces as input for Propose, those with the best default routes first.
func (m Machine) Links() []Link {
	ways := slices.Clone(m.Defaults)
	slices.SortStableFunc(ways, func(a, b Route) int {
		if a.IPv6 != b.IPv6 { // prefer IPv4, as users do on dual-stack machines
			return map[bool]int{true: 1, false: -1}[a.IPv6]
		}
		return cmp.Compare(a.Metric, b.Metric)
	})
	var links []Link
	priority := map[string]int{}
	for _, i := range m.Interfaces {
		route := slices.IndexFunc(ways, func(r Route) bool { return r.Interface == i.Index || i.has(r.Source) })
		l := Link{
			Name: i.Name, Bridge: i.Kind == bridgeKind, Up: i.Carrier, Outward: route >= 0, Mbps: i.Mbps,
			NICs: m.nics(i, maxLayers),
		}
		l.Use = m.use(i, l)
		if l.Bridge {
			l.Ports = m.uplinks(i, l.Outward)
			l.Inner = len(l.Ports) == 0 && m.hasContainerPorts(i)
		}
		source := netip.Addr{}
		if l.Outward {
			source = ways[route].Source
			priority[l.Name] = 2 * (route - len(ways))
			if i.has(source) {
				priority[l.Name]--
			}
		}
		for _, a := range sorted(i.Addresses, source) {
			l.Addresses, l.Networks = append(l.Addresses, a.Addr()), append(l.Networks, a.Masked())
			if a.Leased {
				l.Leased = append(l.Leased, a.Addr())
			}
		}
		links = append(links, l)
	}
	slices.SortStableFunc(links, func(a, b Link) int { return cmp.Compare(priority[a.Name], priority[b.Name]) })
	return links
}

// has reports whether source is an address of this interface. That need not be a physical one: machines that announce
// their own routes keep the address on lo.
func (i Interface) has(source netip.Addr) bool {
	return source.IsValid() && slices.ContainsFunc(i.Addresses, func(a Address) bool { return a.Addr() == source })
}

// use returns what an interface can be proposed for.
func (m Machine) use(i Interface, l Link) Use {
	switch {
	case i.Master != 0: // its addresses have no effect, or belong to another routing table
		return ForNothing
	case i.Medium == "loopback" || i.Kind == openVSwitch:
		return map[bool]Use{true: ForMembers, false: ForNothing}[l.Outward]
	case i.Kind == bridgeKind:
		return ForMembers // replication should use links that carry no guest traffic
	case len(l.NICs) == 0:
		return ForNothing
	}
	use := ForAll
	for _, nic := range m.Interfaces {
		if !slices.Contains(l.NICs, nic.Name) { // a virtual function is represented by its physical function
			continue
		}
		switch {
		case slices.Contains(modemDrivers, nic.Driver):
			return ForNothing
		case slices.Contains(usbDrivers, nic.Driver) && !l.Outward:
			return ForNothing
		case slices.Contains(usbDrivers, nic.Driver), nic.Radio:
			use = ForMembers
		}
	}
	return use
}

// isNIC reports whether frames leave the machine through i itself.
func (m Machine) isNIC(i Interface) bool {
	if i.Medium != "ether" && i.Medium != "infiniband" {
		return false
	}
	return i.Kind == "" || slices.Contains(containerKinds, i.Kind) && m.isContainer()
}

func (m Machine) isContainer() bool {
	return !slices.ContainsFunc(m.Interfaces, func(i Interface) bool { return i.Kind == "" && i.Medium != "loopback" })
}

// nics returns the names of the NICs below an interface.
func (m Machine) nics(i Interface, layers int) (names []string) {
	if m.isNIC(i) {
		return []string{cmp.Or(i.Physical, i.Name)}
	}
	if layers == 0 {
		return nil
	}
	for _, below := range m.Interfaces {
		if slices.Contains(masterKinds, i.Kind) && below.Master == i.Index || slices.Contains(stackedKinds, i.Kind) && below.Index == i.Lower {
			names = append(names, m.nics(below, layers-1)...)
		}
	}
	return names
}

// uplinks returns the ports through which a bridge's frames leave the machine. In a container, if a bridge has an
// address but no default route, its virtual ports lead to nested containers instead.
func (m Machine) uplinks(bridge Interface, outward bool) (names []string) {
	for _, p := range m.Interfaces {
		if p.Master != bridge.Index || len(m.nics(p, maxLayers)) == 0 {
			continue
		}
		if p.Kind == "" || !slices.Contains(containerKinds, p.Kind) || outward || len(bridge.Addresses) == 0 {
			names = append(names, p.Name)
		}
	}
	return names
}

func (m Machine) hasContainerPorts(bridge Interface) bool {
	return slices.ContainsFunc(m.Interfaces, func(p Interface) bool { return p.Master == bridge.Index && slices.Contains(containerKinds, p.Kind) })
}

// sorted puts the best address for reaching an interface first. It prefers the route's source, IPv4, and addresses that
// do not move between machines.
func sorted(all []Address, source netip.Addr) []Address {
	rank := func(a Address) (n int) {
		for _, bad := range []bool{a.Addr() != source, a.Addr().Is6(), a.Secondary, a.IsSingleIP(), a.Leased} {
			if n *= 2; bad {
				n++
			}
		}
		return n
	}
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b Address) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}
