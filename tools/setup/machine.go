package setup

import (
	"cmp"
	"net/netip"
	"slices"
)

// Machine is what the kernel tells of a machine's network. Links says what of it can be proposed.
type Machine struct {
	Interfaces []Interface
	Defaults   []Route // the default routes
}

// Interface is one network interface.
type Interface struct {
	Index int
	Name  string
	// Kind is the software that makes the interface, as `ip -d link` calls it. A network card has none.
	Kind string
	// Medium is the kernel's name for what it speaks: "ether", "infiniband", "loopback".
	Medium string
	// Master is the bridge, the bond or the VRF that it is a part of, Lower what it lies on, as a VLAN on its card. 0: there is none.
	Master, Lower int
	Carrier       bool
	Mbps          int    // 0: unknown
	Driver        string // of a card
	Physical      string // the card of which this one is a virtual function (SR-IOV)
	Radio         bool
	Addresses     []Address // in the kernel's order
}

// Address is one that other machines may reach.
type Address struct {
	netip.Prefix
	Secondary bool // it was added to a network in which the interface has one already
	Leased    bool // it expires, as those that DHCP gives
}

// Route is a default route.
type Route struct {
	Interface int
	IPv6      bool
	Metric    int
	Source    netip.Addr // from which the machine speaks there, where that is set
}

// The kinds of interfaces that frames leave the machine by, if there is a card below them. All others lead to something inside of it, or through a
// tunnel, whose address goes with the program that makes it.
const (
	bridgeKind  = "bridge"
	openVSwitch = "openvswitch"
)

var (
	// gathered are made of the interfaces whose master they are, stacked ones lie on one other.
	gathered = []string{bridgeKind, "bond", "team"}
	stacked  = []string{"vlan", "ipoib", "macsec"}
	// visitors lead into containers. A machine without a card is a container itself, and has them in place of cards.
	visitors = []string{"veth", "macvlan", "macvtap", "ipvlan", "ipvtap", "netkit"}
	// plugs are the drivers of network cards that another computer pretends to be at the end of a USB cable: the server's management controller.
	plugs = []string{"cdc_ether", "cdc_eem", "cdc_ncm", "cdc_subset", "rndis_host"}
	// modems are those of mobile networks, where nobody can call this machine.
	modems = []string{"qmi_wwan", "cdc_mbim", "huawei_cdc_ncm", "sierra_net", "mhi_net", "iosm", "mtk_t7xx"}
)

// mostLayers bounds how many interfaces can lie on each other.
const mostLayers = 8

// Links are the machine's interfaces as Propose takes them, those of the best default routes first.
func (m Machine) Links() []Link {
	ways := slices.Clone(m.Defaults)
	slices.SortStableFunc(ways, func(a, b Route) int {
		if a.IPv6 != b.IPv6 { // people write IPv4 addresses where they have both
			return map[bool]int{true: 1, false: -1}[a.IPv6]
		}
		return cmp.Compare(a.Metric, b.Metric)
	})
	var links []Link
	place := map[string]int{}
	for _, i := range m.Interfaces {
		way := slices.IndexFunc(ways, func(r Route) bool { return r.Interface == i.Index || i.has(r.Source) })
		l := Link{
			Name: i.Name, Bridge: i.Kind == bridgeKind, Up: i.Carrier, Outward: way >= 0, Mbps: i.Mbps,
			Cards: m.cards(i, mostLayers),
		}
		l.Use = m.use(i, l)
		if l.Bridge {
			l.Ports = m.ways(i, l.Outward)
			l.Inner = len(l.Ports) == 0 && m.hasVisitors(i)
		}
		source := netip.Addr{}
		if l.Outward {
			source = ways[way].Source
			place[l.Name] = 2 * (way - len(ways))
			if i.has(source) {
				place[l.Name]--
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
	slices.SortStableFunc(links, func(a, b Link) int { return cmp.Compare(place[a.Name], place[b.Name]) })
	return links
}

// has says whether the machine speaks from an address of this interface. That may be one without a cable, as lo on machines that tell routers
// themselves where they are.
func (i Interface) has(source netip.Addr) bool {
	return source.IsValid() && slices.ContainsFunc(i.Addresses, func(a Address) bool { return a.Addr() == source })
}

// use says what an interface is good for.
func (m Machine) use(i Interface, l Link) Use {
	switch {
	case i.Master != 0: // its addresses are without effect, or count in another routing table
		return ForNothing
	case i.Medium == "loopback" || i.Kind == openVSwitch:
		return map[bool]Use{true: ForMembers, false: ForNothing}[l.Outward]
	case i.Kind == bridgeKind:
		return ForMembers // copies of guests go by cables on which no guest speaks
	case len(l.Cards) == 0:
		return ForNothing
	}
	use := ForAll
	for _, card := range m.Interfaces {
		if !slices.Contains(l.Cards, card.Name) { // a virtual function's is that of its card
			continue
		}
		switch {
		case slices.Contains(modems, card.Driver):
			return ForNothing
		case slices.Contains(plugs, card.Driver) && !l.Outward:
			return ForNothing
		case slices.Contains(plugs, card.Driver), card.Radio:
			use = ForMembers
		}
	}
	return use
}

// isCard says whether frames leave the machine here.
func (m Machine) isCard(i Interface) bool {
	if i.Medium != "ether" && i.Medium != "infiniband" {
		return false
	}
	return i.Kind == "" || slices.Contains(visitors, i.Kind) && m.isContainer()
}

func (m Machine) isContainer() bool {
	return !slices.ContainsFunc(m.Interfaces, func(i Interface) bool { return i.Kind == "" && i.Medium != "loopback" })
}

// cards are the names of the cards below an interface.
func (m Machine) cards(i Interface, layers int) (names []string) {
	if m.isCard(i) {
		return []string{cmp.Or(i.Physical, i.Name)}
	}
	if layers == 0 {
		return nil
	}
	for _, below := range m.Interfaces {
		if slices.Contains(gathered, i.Kind) && below.Master == i.Index || slices.Contains(stacked, i.Kind) && below.Index == i.Lower {
			names = append(names, m.cards(below, layers-1)...)
		}
	}
	return names
}

// ways are the ports by which frames leave a bridge and the machine. In a container the ports of a bridge that has an address, and no part in the way
// out, lead to containers of its own.
func (m Machine) ways(bridge Interface, outward bool) (names []string) {
	for _, p := range m.Interfaces {
		if p.Master != bridge.Index || len(m.cards(p, mostLayers)) == 0 {
			continue
		}
		if p.Kind == "" || !slices.Contains(visitors, p.Kind) || outward || len(bridge.Addresses) == 0 {
			names = append(names, p.Name)
		}
	}
	return names
}

func (m Machine) hasVisitors(bridge Interface) bool {
	return slices.ContainsFunc(m.Interfaces, func(p Interface) bool { return p.Master == bridge.Index && slices.Contains(visitors, p.Kind) })
}

// sorted puts the address first by which others know an interface best: not one that moves between machines, and IPv4 where there is both.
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
