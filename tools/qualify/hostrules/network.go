package hostrules

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// Network describes the interfaces that Pollux uses.
type Network struct {
	// Links carry replication and cluster traffic. Bridges connect guests to the network.
	Links   []Link
	Bridges []Bridge
	// Absent lists the configured addresses that no interface has.
	Absent []string
	// Firewalled is true if bridged traffic passes through the host's firewall (br_netfilter).
	Firewalled bool
}

// Link is a physical interface, or one that stands for it, such as a bond or a VLAN.
type Link struct {
	Name       string
	Use        string // "replication", "cluster", or the bridge that it belongs to
	Driver     string
	Virtual    bool // a VM's NIC, or a software interface
	Up         bool // administratively up, with a carrier
	Mbps       int  // 0 if unknown
	HalfDuplex bool
	MTU        int // in bytes
	// DisabledOffloads lists the offloads that the driver supports but that are off, such as "tx-tcp-segmentation".
	DisabledOffloads []string
	// RxErrors counts the damaged frames received, and Frames the frames received.
	RxErrors, Frames uint64
}

// Bridge is a guest network.
type Bridge struct {
	Name    string
	Missing string // why it is unusable, e.g. "no such interface"; empty if it is usable
	Up      bool
	MTU     int
	Ports   []Link // its uplinks
	STP     bool
	// DelaySeconds is how long a new port waits in each of STP's two phases before it forwards. It applies only with
	// STP.
	DelaySeconds float64
	VLANs        bool // VLAN filtering is enabled
	VLAN         int  // the default VLAN of guests' NICs, with filtering
}

const (
	guestMTU = 1500 // the default MTU of a guest's NIC
	minMTU   = 1280
	minMbps  = 1000
	goodMbps = 10000
	// A good cable damages fewer than one in this many frames.
	minFramesPerError = 1_000_000
)

func (l Link) question(id, what string) qualify.Question {
	return qualify.Question{ID: "network." + id, Area: AreaNetwork, Title: what + " of " + l.Name + " (" + l.Use + ")"}
}

func (b Bridge) question(id, what string) qualify.Question {
	return qualify.Question{ID: "network." + id, Area: AreaNetwork, Title: what + " " + b.Name}
}

// Checks evaluates the network.
func (n Network) Checks() []qualify.Check {
	var checks []qualify.Check
	q := qualify.Question{ID: "network.addresses", Area: AreaNetwork, Title: "Configured addresses"}
	if n.Absent != nil {
		checks = append(checks, q.Failed("no interface has "+strings.Join(n.Absent, ", "), "Assign the address to an interface, or correct the configuration."))
	}
	for _, l := range n.Links {
		checks = append(checks, l.checks()...)
	}
	if len(n.Bridges) == 0 {
		q := qualify.Question{ID: "network.bridge", Area: AreaNetwork, Title: "Bridge"}
		checks = append(checks, q.Failed("no bridge has an uplink: guests have no network",
			"Create a bridge in the system's network configuration, attach the NIC for guest traffic, and list it under [bridges] in the configuration."))
	}
	for _, b := range n.Bridges {
		checks = append(checks, b.checks()...)
		for _, p := range b.Ports {
			checks = append(checks, p.checks()...)
		}
	}
	if len(n.Bridges) > 0 {
		checks = append(checks, n.firewall())
	}
	return checks
}

func (n Network) firewall() qualify.Check {
	q := qualify.Question{ID: "network.bridge-firewall", Area: AreaNetwork, Title: "Firewall on bridges"}
	if n.Firewalled {
		return q.Warning("guest traffic passes through the host's firewall, which may drop it (Docker's rules do)",
			"Set net.bridge.bridge-nf-call-iptables, -ip6tables and -arptables to 0. If containers need them, allow traffic on the guest bridges in the firewall.")
	}
	return q.Passed("guest traffic bypasses the host's firewall")
}

func (l Link) checks() []qualify.Check {
	link := l.question("link", "Link")
	if !l.Up {
		return []qualify.Check{link.Failed("no carrier, or the interface is down", fmt.Sprintf("Check the cable and the switch port, and bring the interface up (`ip link set %s up`).", textfmt.Shell(l.Name)))}
	}
	return append([]qualify.Check{l.speed(link), l.mtu()}, l.quality()...)
}

func (l Link) speed(q qualify.Question) qualify.Check {
	seen := "speed unknown"
	if l.Mbps > 0 {
		seen = fmt.Sprintf("%g Gbit/s", float64(l.Mbps)/1000)
	}
	if l.Driver != "" {
		seen += ", " + l.Driver
	}
	const advice = "Check the cable, the switch port and autonegotiation (ethtool %s)."
	switch {
	case l.HalfDuplex:
		return q.Failed(seen+", half duplex", fmt.Sprintf(advice, l.Name))
	case l.Use != useCluster && l.Mbps > 0 && l.Mbps < minMbps:
		return q.Failed(seen+": every reply of a protected guest waits for this link", fmt.Sprintf(advice, l.Name))
	case l.Use == useReplication && l.Mbps > 0 && l.Mbps < goodMbps:
		return q.Passed(seen + "; guests with a high memory write rate need 10 Gbit/s")
	}
	return q.Passed(seen)
}

// The uses of links that belong to no bridge: replication, or the cluster's low-volume control traffic.
const (
	useReplication = "replication"
	useCluster     = "cluster"
)

func (l Link) mtu() qualify.Check {
	q := l.question("mtu", "MTU")
	seen := fmt.Sprintf("%d bytes", l.MTU)
	advice := fmt.Sprintf("Set it to 1500, or to 9000 if all interfaces and switches on this network support that: `ip link set %s mtu 1500`.", textfmt.Shell(l.Name))
	switch {
	case l.MTU < minMTU:
		return q.Failed(seen+": too small for IPv6, and for guests", advice)
	case l.MTU < guestMTU:
		return q.Warning(seen+": below the standard 1500; full-size packets may be dropped", advice)
	}
	return q.Passed(seen)
}

func (l Link) quality() []qualify.Check {
	q := l.question("errors", "Frame errors")
	checks := []qualify.Check{}
	switch {
	case l.Virtual:
	case l.RxErrors > 0 && l.Frames/l.RxErrors < minFramesPerError:
		checks = append(checks, q.Warning(fmt.Sprintf("%d of %d since boot", l.RxErrors, l.Frames), "Replace the cable or the transceiver, then try another switch port."))
	default:
		checks = append(checks, q.Passed(fmt.Sprintf("%d of %d since boot", l.RxErrors, l.Frames)))
	}
	q = l.question("offloads", "Offloads")
	if l.DisabledOffloads != nil {
		return append(checks, q.Warning("disabled: "+strings.Join(l.DisabledOffloads, ", ")+". This increases CPU load on the host",
			fmt.Sprintf("Enable them (ethtool -K %s %s on), unless they are known to be faulty on this NIC.", l.Name, l.DisabledOffloads[0])))
	}
	return append(checks, q.Passed("all supported offloads are enabled"))
}

func (b Bridge) checks() []qualify.Check {
	q := b.question("bridge", "Bridge")
	if b.Missing != "" {
		return []qualify.Check{q.Failed(b.Missing, fmt.Sprintf("Create it (`ip link add %s type bridge`) in the system's network configuration, or specify another one under [bridges].", textfmt.Shell(b.Name)))}
	}
	checks := []qualify.Check{b.state(q), b.mtu(), b.delay()}
	if b.VLANs {
		checks = append(checks, b.question("bridge-vlan", "VLANs on").Warning(fmt.Sprintf("VLAN filtering is enabled; guest NICs are in VLAN %d", b.VLAN),
			"Verify that this is the guest VLAN, or give each NIC its VLAN with vlan=ID."))
	}
	return checks
}

func (b Bridge) state(q qualify.Question) qualify.Check {
	var ports []string
	up := false
	for _, p := range b.Ports {
		ports = append(ports, p.Name)
		up = up || p.Up
	}
	switch {
	case !b.Up:
		return q.Failed("the bridge is down", fmt.Sprintf("Run `ip link set %s up`, and make it persistent in the system's network configuration.", textfmt.Shell(b.Name)))
	case ports == nil:
		return q.Warning("no uplink: guests can reach only this host", "Attach the NIC for guest traffic, unless this is intended.")
	case !up:
		return q.Failed("no carrier on "+strings.Join(ports, ", "), "Check the cable and the switch port.")
	}
	return q.Passed("uplink: " + strings.Join(ports, ", "))
}

func (b Bridge) mtu() qualify.Check {
	q := b.question("bridge-mtu", "MTU of")
	for _, p := range b.Ports {
		if p.MTU < b.MTU {
			return q.Failed(fmt.Sprintf("%d bytes, but its port %s has %d: larger packets are dropped", b.MTU, p.Name, p.MTU),
				fmt.Sprintf("Set the same MTU on both: `ip link set %s mtu %d`.", textfmt.Shell(p.Name), b.MTU))
		}
	}
	if b.MTU < guestMTU {
		return q.Failed(fmt.Sprintf("%d bytes, but guest NICs use 1500: their full-size packets are dropped", b.MTU),
			fmt.Sprintf("Raise the MTU of its ports, then run `ip link set %s mtu 1500`; or create guests with --net bridge=…,mtu=%d.", textfmt.Shell(b.Name), b.MTU))
	}
	return q.Passed(fmt.Sprintf("%d bytes", b.MTU))
}

func (b Bridge) delay() qualify.Check {
	q := b.question("bridge-delay", "Forwarding delay of")
	if b.STP && b.DelaySeconds > 0 {
		return q.Warning(fmt.Sprintf("STP is enabled: a starting guest has no connectivity for %g s", 2*b.DelaySeconds),
			fmt.Sprintf("Disable it: `ip link set %s type bridge stp_state 0`. If the bridge has several uplinks to the same network, use a bond or forward_delay 200 (2 s).", textfmt.Shell(b.Name)))
	}
	return q.Passed("none: guest traffic is forwarded immediately")
}
