package hostcheck

import (
	"net"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// interfaceByAddress maps IP addresses to interface names.
type interfaceByAddress map[string]string

func addresses() (interfaceByAddress, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	a := interfaceByAddress{}
	for _, i := range all {
		list, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, one := range list {
			if n, ok := one.(*net.IPNet); ok {
				a[n.IP.String()] = i.Name
			}
		}
	}
	return a, nil
}

// network inspects the interfaces that the configuration names. cfg is nil if the host is not configured yet.
func (s system) network(cfg *config.Config, a interfaceByAddress, features func(name string) map[string]feature) hostrules.Network {
	n := hostrules.Network{Firewalled: s.text("proc/sys/net/bridge/bridge-nf-call-iptables") == "1"}
	link := func(name, use string) hostrules.Link { return s.link(name, use, features) }
	use := func(address, what string) {
		ip := net.ParseIP(address)
		if ip == nil {
			return
		}
		name, ok := a[ip.String()]
		switch {
		case !ok:
			n.Absent = append(n.Absent, address)
		case name != "lo" && !slices.ContainsFunc(n.Links, func(l hostrules.Link) bool { return l.Name == name }):
			n.Links = append(n.Links, link(name, what))
		}
	}
	var bridges []string
	if cfg != nil {
		for _, address := range cfg.ReplicationAddresses {
			use(address, "replication")
		}
		for _, address := range []string{cfg.ClusterAddress, cfg.GossipAddress} {
			if host, _, err := net.SplitHostPort(address); err == nil {
				use(host, "cluster")
			}
		}
		for _, name := range cfg.Bridges {
			bridges = append(bridges, name)
		}
		slices.Sort(bridges)
		bridges = slices.Compact(bridges)
	}
	if len(bridges) == 0 { // without a mapping, guests use the bridges' own names
		bridges = s.bridges()
	}
	for _, name := range bridges {
		n.Bridges = append(n.Bridges, s.bridge(name, link))
	}
	return n
}

const interfaces = "sys/class/net"

// bridges returns the bridges that have an uplink. The others belong to containers or libvirt.
func (s system) bridges() (names []string) {
	for _, name := range s.names(interfaces) {
		if s.exists(interfaces, name, "bridge") && len(s.ports(name)) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// ports returns a bridge's uplinks, which excludes guests' taps and veth interfaces.
func (s system) ports(bridge string) (names []string) {
	for _, port := range s.names(interfaces, bridge, "brif") {
		if !s.exists(interfaces, port, "tun_flags") && s.hasPhysicalDevice(port, maxLayers) {
			names = append(names, port)
		}
	}
	return names
}

// hasPhysicalDevice reports whether an interface has a device, itself or through the lower interfaces of a bond or
// VLAN.
func (s system) hasPhysicalDevice(name string, layers int) bool {
	if s.exists(interfaces, name, "device") {
		return true
	}
	for _, file := range s.names(interfaces, name) {
		if lower, ok := strings.CutPrefix(file, "lower_"); ok && layers > 0 && s.hasPhysicalDevice(lower, layers-1) {
			return true
		}
	}
	return false
}

func (s system) bridge(name string, link func(name, use string) hostrules.Link) hostrules.Bridge {
	b := hostrules.Bridge{Name: name}
	switch {
	case !s.exists(interfaces, name):
		b.Missing = "no such interface"
		return b
	case !s.exists(interfaces, name, "bridge"):
		b.Missing = "the interface is not a bridge"
		return b
	}
	at := func(file string) int64 { return s.number(interfaces, name, file) }
	b.Up, b.MTU = s.isUp(name), int(at("mtu"))
	b.STP = at("bridge/stp_state") != 0
	b.DelaySeconds = float64(at("bridge/forward_delay")) / 100
	b.VLANs, b.VLAN = at("bridge/vlan_filtering") == 1, int(at("bridge/default_pvid"))
	for _, port := range s.ports(name) {
		b.Ports = append(b.Ports, link(port, name))
	}
	return b
}

// isUp reports whether an interface has IFF_UP set.
func (s system) isUp(name string) bool {
	flags := s.text(interfaces, name, "flags")
	return flags != "" && strings.ContainsAny(flags[len(flags)-1:], "13579bdf")
}

// offloads lists the kernel's names of the offloads that save CPU time on every packet.
var offloads = []string{"tx-checksum-ip-generic", "tx-checksum-ipv4", "tx-scatter-gather", "tx-tcp-segmentation", "tx-generic-segmentation", "rx-checksum", "rx-gro"}

// feature is the state of one NIC offload.
type feature struct{ available, on bool }

func (s system) link(name, use string, features func(name string) map[string]feature) hostrules.Link {
	// The speed is -1 if it is unknown.
	at := func(file string) int64 { return max(s.number(interfaces, name, file), 0) }
	l := hostrules.Link{
		Name: name, Use: use, Driver: s.target(interfaces, name, "device/driver"),
		Up: s.isUp(name) && at("carrier") == 1, Mbps: int(at("speed")), MTU: int(at("mtu")),
		HalfDuplex: s.text(interfaces, name, "duplex") == "half",
		RxErrors:   uint64(at("statistics/rx_errors")), Frames: uint64(at("statistics/rx_packets")),
	}
	l.Virtual = l.Driver == "" || strings.HasPrefix(l.Driver, "virtio") || slices.Contains([]string{"veth", "vmxnet3", "hv_netvsc", "xen-netfront", "ena", "gve"}, l.Driver)
	have := features(name)
	for _, o := range offloads {
		if f := have[o]; f.available && !f.on {
			l.DisabledOffloads = append(l.DisabledOffloads, o)
		}
	}
	return l
}
