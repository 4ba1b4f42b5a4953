package hostrules

import "testing"

func TestNetwork(t *testing.T) {
	nic := Link{Name: "eno1", Use: "br0", Driver: "ixgbe", Up: true, Mbps: 10000, MTU: 1500, Frames: 80_000_000}
	mirror := Link{Name: "eno2", Use: useReplication, Driver: "ixgbe", Up: true, Mbps: 10000, MTU: 9000, Frames: 80_000_000}
	bridge := Bridge{Name: "br0", Up: true, MTU: 1500, Ports: []Link{nic}, DelaySeconds: 15}
	// network changes one of the three.
	network := func(change func(n *Network, mirror *Link, nic *Link, b *Bridge)) Network {
		m, c, b := mirror, nic, bridge
		n := Network{}
		change(&n, &m, &c, &b)
		if len(b.Ports) > 0 {
			b.Ports = []Link{c}
		}
		n.Links, n.Bridges = append(n.Links, m), append(n.Bridges, b)
		return n
	}
	type N = Network
	for _, c := range []struct {
		name string
		n    Network
		want []answer
	}{
		{"two NICs of 10 Gbit/s", network(func(*N, *Link, *Link, *Bridge) {}), nil},
		{"1 Gbit/s", network(func(_ *N, m, _ *Link, _ *Bridge) { m.Mbps = 1000 }), nil},
		{"100 Mbit/s for cluster traffic", network(func(_ *N, m, _ *Link, _ *Bridge) { m.Use, m.Mbps = useCluster, 100 }), nil},
		{"100 Mbit/s by a bad cable", network(func(_ *N, m, _ *Link, _ *Bridge) { m.Mbps = 100 }), []answer{{"failed network.link", "0.1 Gbit/s"}}},
		{"half duplex", network(func(_ *N, m, _ *Link, _ *Bridge) { m.HalfDuplex = true }), []answer{{"failed network.link", "half duplex"}}},
		{"no cable", network(func(_ *N, m, _ *Link, _ *Bridge) { m.Up = false }), []answer{{"failed network.link", "no carrier"}}},
		{"a tunnel", network(func(_ *N, m, _ *Link, _ *Bridge) { m.MTU = 1420 }), []answer{{"warning network.mtu", "1420 bytes"}}},
		{"a tunnel in a tunnel", network(func(_ *N, m, _ *Link, _ *Bridge) { m.MTU = 1200 }), []answer{{"failed network.mtu", "IPv6"}}},
		{"damaged frames", network(func(_ *N, m, _ *Link, _ *Bridge) { m.RxErrors = 4000 }), []answer{{"warning network.errors", "4000 of 80000000"}}},
		{"tso off", network(func(_ *N, m, _ *Link, _ *Bridge) { m.DisabledOffloads = []string{"tx-tcp-segmentation"} }), []answer{{"warning network.offloads", "ethtool -K eno2 tx-tcp-segmentation on"}}},
		{"an address that nobody has", network(func(n *N, _, _ *Link, _ *Bridge) { n.Absent = []string{"10.1.0.1"} }), []answer{{"failed network.addresses", "10.1.0.1"}}},
		{"no bridge", Network{Links: []Link{mirror}}, []answer{{"failed network.bridge", "no bridge has an uplink"}}},
		{"a bridge that is not there", network(func(_ *N, _, _ *Link, b *Bridge) { b.Missing = "no such interface" }), []answer{{"failed network.bridge", "ip link add br0 type bridge"}, {"passed network.link", ""}}},
		{"a bridge for this host alone", network(func(_ *N, _, _ *Link, b *Bridge) { b.Ports = nil }), []answer{{"warning network.bridge", "no uplink"}}},
		{"a bridge without a carrier", network(func(_ *N, _, c *Link, _ *Bridge) { c.Up = false }), []answer{{"failed network.bridge", "eno1"}, {"failed network.link", ""}}},
		{"a bridge with a small MTU", network(func(_ *N, _, c *Link, b *Bridge) { b.MTU, c.MTU = 1400, 1400 }),
			[]answer{{"failed network.bridge-mtu", "full-size packets are dropped"}, {"warning network.mtu", "1400"}}},
		{"a port with a smaller MTU", network(func(_ *N, _, _ *Link, b *Bridge) { b.MTU = 9000 }), []answer{{"failed network.bridge-mtu", "ip link set eno1 mtu 9000"}}},
		{"spanning tree", network(func(_ *N, _, _ *Link, b *Bridge) { b.STP = true }), []answer{{"warning network.bridge-delay", "30 s"}}},
		{"Docker beside guests", network(func(n *N, _, _ *Link, _ *Bridge) { n.Firewalled = true }), []answer{{"warning network.bridge-firewall", "bridge-nf-call-iptables"}}},
		{"Proxmox, VLAN aware", network(func(_ *N, _, _ *Link, b *Bridge) { b.VLANs, b.VLAN = true, 1 }), []answer{{"warning network.bridge-vlan", "VLAN 1"}}},
	} {
		expect(t, c.name, c.n.Checks(), c.want...)
	}
}
