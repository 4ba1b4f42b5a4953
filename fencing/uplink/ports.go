// Package uplink checks whether a bridge is connected to the outside: whether its uplinks have a carrier, and whether
// an address behind it answers. It reports the present state, which fencing.Debouncer smooths.
package uplink

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Bridge is a bridge and its uplinks.
type Bridge struct {
	Link  netlink.Link // nil if there is no bridge of that name
	Ports []Port
}

// Port is an uplink.
type Port struct {
	Name  string
	Index int
	Up    bool // it is up and has a carrier
}

// Links lists this host's interfaces, for Find.
func Links() ([]netlink.Link, error) {
	for range 3 { // the kernel reports an error if the list changes while it is read
		links, err := netlink.LinkList()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return links, err
		}
	}
	return nil, errors.New("the list of interfaces keeps changing")
}

// ClientPrefix is the name prefix of veths that lead to Pollux's own clients. They are temporary, and never uplinks.
const ClientPrefix = "pxv"

// Find finds a bridge and its uplinks. Taps are not uplinks, because they lead to guests. Nor are veths, which lead to
// containers, unless there is nothing else: then this host is itself a container.
func Find(links []netlink.Link, name string) Bridge {
	var b Bridge
	i := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == name })
	if i < 0 {
		return b
	}
	b.Link = links[i]
	var virtual []Port
	for _, l := range links {
		a := l.Attrs()
		if a.MasterIndex != b.Link.Attrs().Index {
			continue
		}
		switch p := (Port{a.Name, a.Index, up(l)}); l.Type() {
		case "tuntap", "tun":
		case "veth":
			if !strings.HasPrefix(a.Name, ClientPrefix) {
				virtual = append(virtual, p)
			}
		default:
			b.Ports = append(b.Ports, p)
		}
	}
	if len(b.Ports) == 0 {
		b.Ports = virtual
	}
	return b
}

func up(l netlink.Link) bool {
	const both = unix.IFF_RUNNING | unix.IFF_LOWER_UP
	return l.Attrs().RawFlags&both == both
}

// NoUplink is what DownReason returns for a bridge that is only for guests, or that has lost its NIC.
const NoUplink = "the bridge has no uplink"

// DownReason returns why no frame can leave through the bridge, or "" if the link states allow it.
func (b Bridge) DownReason() string {
	switch {
	case b.Link == nil:
		return "there is no such bridge"
	case b.Link.Attrs().RawFlags&unix.IFF_UP == 0:
		return "the bridge is down"
	case len(b.Ports) == 0:
		return NoUplink
	case slices.ContainsFunc(b.Ports, func(p Port) bool { return p.Up }):
		return ""
	}
	names := make([]string, len(b.Ports))
	for i, p := range b.Ports {
		names[i] = p.Name
	}
	return fmt.Sprintf("no carrier on %s", strings.Join(names, ", "))
}

// STPReason returns a reason if the spanning tree protocol blocks all of the bridge's uplinks, and otherwise "".
func (b Bridge) STPReason(states map[int]State) string {
	why := ""
	for _, p := range b.Ports {
		switch {
		case !p.Up:
		case states[p.Index] == Blocking:
			why = fmt.Sprintf("the spanning tree protocol blocks %s", p.Name)
		case states[p.Index] == Listening, states[p.Index] == Learning:
			why = fmt.Sprintf("the spanning tree protocol is not forwarding on %s yet, which takes up to 30 s", p.Name)
		default:
			return ""
		}
	}
	return why
}

// Routed reports whether the host's default route uses a bridge.
func Routed(bridge netlink.Link) bool {
	routes, err := netlink.RouteList(bridge, netlink.FAMILY_ALL)
	return err == nil && slices.ContainsFunc(routes, func(r netlink.Route) bool {
		if r.Dst == nil {
			return true
		}
		ones, _ := r.Dst.Mask.Size()
		return ones == 0
	})
}
