package testbed

import (
	"fmt"
	"net"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/internal/netns"
)

// Network is one of the lab's networks. Each is a bridge in the session's own namespace.
type Network string

const (
	LAN         Network = "lan"     // guests and their clients
	Cluster     Network = "cluster" // Raft, gossip and RPCs between daemons
	Replication Network = "repl"    // checkpoint streams
	Spare       Network = "spare"   // an optional second replication network
)

// subnets holds the first three bytes of each network's addresses.
var subnets = map[Network][3]byte{
	LAN:         {10, 77, 0},
	Cluster:     {10, 77, 1},
	Replication: {10, 77, 2},
	Spare:       {10, 77, 3},
}

// Address returns the network's address with the given last byte.
func (n Network) Address(last byte) net.IP {
	s := subnets[n]
	return net.IPv4(s[0], s[1], s[2], last).To4()
}

func (n Network) address(last byte) *netlink.Addr {
	return &netlink.Addr{IPNet: &net.IPNet{IP: n.Address(last), Mask: net.CIDRMask(24, 32)}}
}

// makeSwitches creates the bridges in the calling thread's namespace.
func makeSwitches() error {
	for _, n := range []Network{LAN, Cluster, Replication, Spare} {
		if err := netns.AddBridge(string(n)); err != nil {
			return err
		}
	}
	return nil
}

// port is a machine's link: a veth pair with one end in a switch and the other in the machine.
type port struct {
	network Network
	name    string // of the switch's end
	inside  string // of the machine's end
}

// addLink creates a link from the network's switch to a machine. It must run in the session's namespace.
func addLink(network Network, machine *netns.Namespace, last byte, bridged bool) (port, error) {
	p := port{network: network, name: machine.Name + "-" + string(network), inside: string(network) + "0"}
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: p.name}, PeerName: p.inside, PeerNamespace: netlink.NsFd(machine.FD)}
	if err := netlink.LinkAdd(veth); err != nil {
		return p, fmt.Errorf("create link %s: %w", p.name, err)
	}
	if err := p.connect(); err != nil {
		return p, err
	}
	if err := p.setUp(true); err != nil {
		return p, err
	}
	return p, machine.Do(func() error {
		link, err := netlink.LinkByName(p.inside)
		if err != nil {
			return fmt.Errorf("%s in %s: %w", p.inside, machine.Name, err)
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return fmt.Errorf("%s in %s up: %w", p.inside, machine.Name, err)
		}
		addressed := link
		if bridged {
			if err := netns.AddBridge("br0"); err != nil {
				return err
			}
			if addressed, err = netlink.LinkByName("br0"); err != nil {
				return fmt.Errorf("br0 in %s: %w", machine.Name, err)
			}
			if err := netlink.LinkSetMaster(link, addressed); err != nil {
				return fmt.Errorf("attach %s to br0 in %s: %w", p.inside, machine.Name, err)
			}
		}
		if err := netlink.AddrAdd(addressed, network.address(last)); err != nil {
			return fmt.Errorf("address of %s in %s: %w", p.inside, machine.Name, err)
		}
		return nil
	})
}

// connect attaches the link to its switch.
func (p port) connect() error {
	link, err := netlink.LinkByName(p.name)
	if err != nil {
		return fmt.Errorf("link %s: %w", p.name, err)
	}
	bridge, err := netlink.LinkByName(string(p.network))
	if err != nil {
		return fmt.Errorf("switch %s: %w", p.network, err)
	}
	if err := netlink.LinkSetMaster(link, bridge); err != nil {
		return fmt.Errorf("connect link %s: %w", p.name, err)
	}
	return nil
}

// disconnect detaches the link from its switch. Both ends keep their carrier and frames are silently dropped, as with a
// broken switch in between.
func (p port) disconnect() error {
	link, err := netlink.LinkByName(p.name)
	if err != nil {
		return fmt.Errorf("link %s: %w", p.name, err)
	}
	if err := netlink.LinkSetNoMaster(link); err != nil {
		return fmt.Errorf("disconnect link %s: %w", p.name, err)
	}
	return nil
}

// setUp sets the switch's end up or down. While it is down, the machine's end has no carrier, as with an unplugged
// cable.
func (p port) setUp(up bool) error {
	link, err := netlink.LinkByName(p.name)
	if err != nil {
		return fmt.Errorf("link %s: %w", p.name, err)
	}
	set := netlink.LinkSetDown
	if up {
		set = netlink.LinkSetUp
	}
	if err := set(link); err != nil {
		return fmt.Errorf("link %s: %w", p.name, err)
	}
	return nil
}
