// Package setup proposes the configuration of a new cluster member from the machine's network, and checks a
// configuration against a machine. Propose and Check do no I/O; Links and GatherFacts collect their input.
package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// The proposed ports.
const (
	ClusterPort = 7700
	GossipPort  = 7701
	APIPort     = 7702
)

// Options holds the operator's choices. Propose fills in the rest.
type Options struct {
	Name    string
	Witness bool
	Address string // at which the other members reach this one
	// From is the local address from which this machine reaches the member that it joins through. It is proposed if
	// Address is empty.
	From        string
	Replication []string // addresses for checkpoint streams, the preferred link first
	Bridges     []string // BRIDGE, or NAME=BRIDGE with the name that guests use
	NoAPI       bool     // no web console and no API
	// APIName is the DNS name that browsers use for the web console. Certificate and Key are the site's files for that
	// name.
	APIName, Certificate, Key string
	Watchdog                  string // the device that resets a hung host
}

// Proposal is a configuration with the reasons for it.
type Proposal struct {
	Config config.Config // without defaults
	Why    []Choice
	// Advice is what the operator should know, or do, before guests run here.
	Advice []string
}

// Choice is one line of the proposal, for display.
type Choice struct{ What, Value, Why string }

// guestNetwork is the guests' name for the first bridge.
const guestNetwork = "lan"

// Propose chooses a configuration. An error names what the operator has to decide.
func Propose(hostname string, links []Link, w Options) (*Proposal, error) {
	p := &Proposal{}
	if err := p.name(hostname, w); err != nil {
		return nil, err
	}
	at, err := p.address(links, w)
	if err != nil {
		return nil, err
	}
	p.Config.ClusterAddress = netip.AddrPortFrom(at, ClusterPort).String()
	p.Config.GossipAddress = netip.AddrPortFrom(at, GossipPort).String()
	p.Config.APIName, p.Config.APICertificateFile, p.Config.APIKeyFile = w.APIName, w.Certificate, w.Key
	if !w.NoAPI {
		p.Config.APIAddress = netip.AddrPortFrom(at, APIPort).String()
		p.choose("console", "https://"+p.Config.PageAddress(), "web console and API")
	}
	if !w.Witness {
		if err := p.replication(links, at, w); err != nil {
			return nil, err
		}
		if err := p.bridges(links, w); err != nil {
			return nil, err
		}
		if w.Watchdog != "" {
			p.Config.Fencing.Watchdog = w.Watchdog
			p.choose("watchdog", w.Watchdog, "resets this host if it hangs while a guest runs here")
		}
	}
	if err := p.Config.WithDefaults().Validate(); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *Proposal) choose(what, value, why string) {
	p.Why = append(p.Why, Choice{what, value, why})
}

func (p *Proposal) name(hostname string, w Options) error {
	name, why := w.Name, "as specified"
	if name == "" {
		name, _, _ = strings.Cut(strings.ToLower(hostname), ".")
		why = "the system host name"
	}
	if err := names.Machine(name); err != nil {
		return fmt.Errorf("member name: %w; specify another one with --name", err)
	}
	p.Config.Name = name
	p.choose("name", name, why)
	return nil
}

// address chooses the address at which all members reach this one. It prefers the network with the default route,
// because the witness is on another network.
func (p *Proposal) address(links []Link, w Options) (netip.Addr, error) {
	if w.Address != "" {
		at, l, err := own(links, w.Address)
		if err != nil {
			return at, fmt.Errorf("--address: %w", err)
		}
		p.choose("address", at.String(), "as specified, on "+l.Name)
		p.warnIfLeased(l, at)
		return at, nil
	}
	if at, l, err := own(links, w.From); err == nil {
		p.choose("address", at.String(), "on "+l.Name+", which has the route to the member being joined")
		p.warnIfLeased(l, at)
		return at, nil
	}
	for _, outward := range []bool{true, false} {
		for _, l := range links {
			if l.Outward != outward || len(l.Addresses) == 0 || !l.Up || !l.reaches() {
				continue
			}
			why := "on " + l.Name
			if outward {
				why += ", which has the default route"
			}
			at := l.Addresses[0]
			p.choose("address", at.String(), why)
			p.warnIfLeased(l, at)
			return at, nil
		}
	}
	return netip.Addr{}, errors.New("no externally reachable address found: configure one, or specify it with --address")
}

// reaches reports whether other machines can be reached through l. A bridge with an address and no uplink belongs to
// other software, for its own VMs or containers.
func (l Link) reaches() bool {
	return l.Use != ForNothing && (!l.Bridge || l.Outward || len(l.Ports) > 0)
}

// warnIfLeased adds advice if the address may change.
func (p *Proposal) warnIfLeased(l Link, at netip.Addr) {
	if slices.Contains(l.Leased, at) {
		p.Advice = append(p.Advice, fmt.Sprintf("%s was assigned to %s by DHCP. This member becomes unreachable if the address changes: reserve it in DHCP, or configure it statically.", at, l.Name))
	}
}

// own parses a local address, and returns it with its interface.
func own(links []Link, text string) (netip.Addr, Link, error) {
	at, err := netip.ParseAddr(text)
	if err != nil {
		return at, Link{}, fmt.Errorf("%q is not an IP address", text)
	}
	var all []string
	for _, l := range links {
		if slices.Contains(l.Addresses, at.Unmap()) {
			return at.Unmap(), l, nil
		}
		for _, a := range l.Addresses {
			all = append(all, a.String())
		}
	}
	return at, Link{}, fmt.Errorf("%s is not a local address; available: %s", at, strings.Join(all, ", "))
}

// replication chooses the links between the hosts: dedicated networks without a default route.
func (p *Proposal) replication(links []Link, cluster netip.Addr, w Options) error {
	var addresses, at []string
	for _, text := range w.Replication {
		a, l, err := own(links, text)
		if err != nil {
			return fmt.Errorf("--replication: %w", err)
		}
		addresses, at = append(addresses, a.String()), append(at, l.Name)
	}
	why := "as specified"
	if len(addresses) == 0 {
		for _, l := range replicationLinks(links, cluster) {
			addresses, at = append(addresses, l.Addresses[0].String()), append(at, l.Name)
			p.warnIfLeased(l, l.Addresses[0])
		}
		why = "a dedicated network"
	}
	if len(addresses) == 0 {
		addresses, why = []string{cluster.String()}, "no dedicated network found"
		p.Advice = append(p.Advice, "Replication shares the network with all other traffic. A direct link between the hosts is faster and survives a switch failure.")
		for _, l := range links {
			if l.Bridge && !l.Outward && len(l.Ports) > 0 && len(l.Addresses) > 0 && l.Addresses[0] != cluster {
				p.Advice = append(p.Advice, fmt.Sprintf("If %s reaches the other host and carries no untrusted guests, you can use it for replication: --replication %s.", textfmt.Text(l.Name), l.Addresses[0]))
			}
		}
	}
	if len(at) > 0 {
		why += ", " + strings.Join(at, ", ")
	}
	if len(addresses) == 1 {
		p.Config.ReplicationAddress = addresses[0]
	} else {
		p.Config.ReplicationAddresses = addresses
		p.Advice = append(p.Advice, "There are several replication links: the other host must list them in the same order.")
	}
	p.choose("replication", strings.Join(addresses, ", "), why)
	return nil
}

// replicationLinks returns up to config.MaxLinks links between the hosts, one per subnet and NIC, excluding those of
// the cluster address. The fastest comes first. Ties are ordered by subnet, which gives the same order on the other
// host.
func replicationLinks(links []Link, cluster netip.Addr) []Link {
	own := slices.DeleteFunc(slices.Clone(links), func(l Link) bool {
		return l.Use != ForAll || l.Outward || l.Bridge || !l.Up || len(l.Addresses) == 0 || slices.Contains(l.Addresses, cluster)
	})
	slices.SortStableFunc(own, func(a, b Link) int { return cmp.Or(b.Mbps-a.Mbps, a.Addresses[0].Compare(b.Addresses[0])) })
	taken := slices.DeleteFunc(slices.Clone(links), func(l Link) bool { return !slices.Contains(l.Addresses, cluster) })
	var found, shared []Link
	for _, l := range own {
		network, cable := false, false
		for _, o := range taken {
			network = network || slices.ContainsFunc(l.Networks, func(n netip.Prefix) bool { return slices.ContainsFunc(o.Networks, n.Overlaps) })
			cable = cable || slices.ContainsFunc(l.NICs, func(c string) bool { return slices.Contains(o.NICs, c) })
		}
		switch {
		case network:
		case cable:
			shared = append(shared, l)
		default:
			found, taken = append(found, l), append(taken, l)
		}
	}
	if len(found) == 0 && len(shared) > 0 { // a VLAN on the NIC that carries the cluster traffic
		return shared[:1]
	}
	return found[:min(len(found), config.MaxLinks)]
}

// forGuests reports whether l is a bridge for guests: it has an uplink, or shows no sign that other software created it
// for its own VMs or containers.
func (l Link) forGuests() bool {
	return l.Bridge && (len(l.Ports) > 0 || len(l.Addresses) == 0 && !l.Inner)
}

// bridges maps the guests' network names to bridges. All hosts need the same names, but may map them to different
// bridges.
func (p *Proposal) bridges(links []Link, w Options) error {
	p.Config.Bridges = map[string]string{}
	why := "as specified"
	for i, text := range w.Bridges {
		name, bridge, named := strings.Cut(text, "=")
		if !named {
			name, bridge = guestNetwork, text
			if i > 0 {
				name = text
			}
		}
		if !slices.ContainsFunc(links, func(l Link) bool { return l.Bridge && l.Name == bridge }) {
			return fmt.Errorf("--bridge %s: bridge %q not found; %s", text, bridge, haveBridges(links))
		}
		if _, twice := p.Config.Bridges[name]; twice {
			return fmt.Errorf("--bridge %s: there are two bridges for %q", text, name)
		}
		p.Config.Bridges[name] = bridge
		p.choose("network "+name, bridge, why)
	}
	if len(p.Config.Bridges) > 0 {
		return nil
	}
	candidates := slices.DeleteFunc(slices.Clone(links), func(l Link) bool { return !l.forGuests() })
	slices.SortStableFunc(candidates, func(a, b Link) int { return rank(b) - rank(a) })
	taken := slices.ContainsFunc(candidates, func(l Link) bool { return l.Name == guestNetwork })
	for i, l := range candidates {
		name := l.Name // this mapping is implicit, and is written only to make it visible
		if i == 0 && !taken {
			name = guestNetwork
		}
		why := "a bridge without an uplink"
		if len(l.Ports) > 0 {
			why = "the bridge with " + strings.Join(l.Ports, ", ")
		}
		p.Config.Bridges[name] = l.Name
		p.choose("network "+name, l.Name, why)
	}
	if len(candidates) == 0 {
		p.Config.Bridges = nil
		p.Advice = append(p.Advice, "This host has no bridge with an uplink. A guest with a NIC needs one on each of its hosts: see \"Create a bridge for guests\" in installation.md. "+
			"Then add to the configuration: [bridges], "+guestNetwork+" = \"br0\".")
	}
	return nil
}

// rank scores a bridge higher if it has the default route or an uplink.
func rank(l Link) (n int) {
	if l.Outward {
		n += 2
	}
	if len(l.Ports) > 0 {
		n++
	}
	return n
}

func haveBridges(links []Link) string {
	var all []string
	for _, l := range links {
		if l.Bridge {
			all = append(all, textfmt.Text(l.Name))
		}
	}
	if len(all) == 0 {
		return "this host has no bridges"
	}
	return "available: " + strings.Join(all, ", ")
}
