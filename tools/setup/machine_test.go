package setup

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// draft is a machine in the making. Interfaces are numbered from 1 on.
type draft struct{ Machine }

// add makes an interface with a carrier, with addresses such as "10.0.0.5/24", "2nd 10.0.0.6/24" and "dhcp 10.0.0.7/24".
func (n *draft) add(name, kind string, addresses ...string) *Interface {
	i := Interface{Index: len(n.Interfaces) + 1, Name: name, Kind: kind, Medium: "ether", Carrier: true}
	for _, text := range addresses {
		text, second := strings.CutPrefix(text, "2nd ")
		text, leased := strings.CutPrefix(text, "dhcp ")
		i.Addresses = append(i.Addresses, Address{Prefix: netip.MustParsePrefix(text), Secondary: second, Leased: leased})
	}
	n.Interfaces = append(n.Interfaces, i)
	return &n.Interfaces[i.Index-1]
}

func (n *draft) index(name string) int {
	i := slices.IndexFunc(n.Interfaces, func(i Interface) bool { return i.Name == name })
	if i < 0 {
		panic(name)
	}
	return i + 1
}

// on makes interfaces parts of another one.
func (n *draft) on(master string, parts ...string) {
	for _, p := range parts {
		n.Interfaces[n.index(p)-1].Master = n.index(master)
	}
}

func (n *draft) out(name string, metric int) {
	n.Defaults = append(n.Defaults, Route{Interface: n.index(name), Metric: metric})
}

// What is proposed for typical servers, in the form "address, links for copies, NETWORK=BRIDGE …", and what the advice
// must contain.
func TestServers(t *testing.T) {
	for name, c := range map[string]struct {
		make    func(*draft)
		options Options
		want    string
		advice  string
	}{
		"two ways out": {func(n *draft) {
			n.add("eno1", "", "192.168.50.5/24")
			n.add("eno2", "", "10.0.0.5/24")
			n.out("eno1", 20100)
			n.out("eno2", 100)
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"the better way out has no cable": {func(n *draft) {
			n.add("eno1", "", "192.168.50.5/24").Carrier = false
			n.add("eno2", "", "10.0.0.5/24")
			n.out("eno1", 0)
			n.out("eno2", 100)
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"a bridge whose name begins as Docker's": {func(n *draft) {
			n.add("eno1", "")
			n.add("br-lan", "bridge", "10.0.0.5/24")
			n.on("br-lan", "eno1")
			n.out("br-lan", 0)
		}, Options{}, "10.0.0.5, 10.0.0.5, lan=br-lan", ""},
		"networks of containers, tunnels, other hypervisors": {func(n *draft) {
			n.add("eno1", "")
			n.add("eno2", "", "10.77.2.1/24")
			n.add("br0", "bridge", "10.0.0.5/24")
			n.on("br0", "eno1")
			n.add("docker0", "bridge", "172.17.0.1/16")
			n.add("intern", "bridge", "172.18.0.1/16") // Docker's, too, with a name of its user's
			n.add("veth1", "veth")
			n.on("intern", "veth1")
			n.add("virbr0", "bridge", "192.168.122.1/24")
			n.add("vnet0", "tuntap")
			n.on("virbr0", "vnet0")
			n.add("cni0", "bridge", "10.244.0.1/24")
			n.add("flannel.1", "vxlan", "10.244.0.0/32")
			n.add("cilium_host", "veth", "10.0.1.7/32")
			n.add("kube-ipvs0", "dummy", "10.96.0.1/32")
			n.add("wg0", "wireguard", "10.9.0.1/24").Medium = "none"
			n.add("tun0", "tuntap", "10.8.0.1/24").Medium = "none"
			n.add("shim", "macvlan", "10.0.0.6/32")
			n.add("ovn-k8s-mp0", "openvswitch", "10.128.0.2/23")
			n.out("br0", 0)
		}, Options{}, "10.0.0.5, 10.77.2.1, lan=br0", ""},
		"a firewall's bridges before each guest's NIC": {func(n *draft) {
			n.add("eno1", "")
			n.add("eno2", "")
			n.add("vmbr0", "bridge", "10.0.0.5/24")
			n.add("vmbr1", "bridge", "10.10.10.5/24")
			n.add("fwbr100i0", "bridge")
			n.add("fwln100i0", "veth")
			n.add("fwpr100p0", "veth")
			n.add("tap100i0", "tuntap")
			n.on("vmbr0", "eno1", "fwpr100p0")
			n.on("vmbr1", "eno2")
			n.on("fwbr100i0", "fwln100i0", "tap100i0")
			n.out("vmbr0", 0)
		}, Options{}, "10.0.0.5, 10.0.0.5, lan=vmbr0 vmbr1=vmbr1", "--replication 10.10.10.5"},
		"VLANs on a bond": {func(n *draft) {
			for _, nic := range []string{"eno1", "eno2"} {
				n.add(nic, "")
			}
			n.add("bond0", "bond")
			n.on("bond0", "eno1", "eno2")
			for _, vlan := range [][]string{{"bond0.10", "10.10.0.5/24"}, {"bond0.30"}, {"bond0.40", "10.40.0.5/24"}, {"bond0.20", "10.20.0.5/24"}} {
				n.add(vlan[0], "vlan", vlan[1:]...).Lower = n.index("bond0")
			}
			n.add("br0", "bridge")
			n.on("br0", "bond0.30")
			n.out("bond0.10", 0)
		}, Options{}, "10.10.0.5, 10.20.0.5, lan=br0", ""},
		"a VLAN beside a cable of its own": {func(n *draft) {
			n.add("eno1", "", "10.0.0.5/24")
			n.add("eno1.20", "vlan", "10.20.0.5/24").Lower = 1
			n.add("eno2", "", "10.77.2.1/24")
			n.add("ens3f0v1", "", "10.30.0.5/24").Physical = "eno1"
			n.out("eno1", 0)
		}, Options{}, "10.0.0.5, 10.77.2.1", ""},
		"the faster link first, one for each network": {func(n *draft) {
			n.add("eno1", "", "10.0.0.5/24")
			n.add("eno2", "", "10.0.0.6/24") // where eno1 is
			n.add("eno3", "", "10.1.0.5/24").Mbps = 1000
			n.add("ens1", "", "10.3.0.5/24").Mbps = 25000
			n.add("ens2", "", "10.2.0.5/24").Mbps = 25000
			n.add("ens4", "", "10.2.0.6/24").Mbps = 25000
			ib := n.add("ib0", "", "10.4.0.5/24")
			ib.Medium, ib.Mbps = "infiniband", 100000
			n.out("eno1", 0)
		}, Options{}, "10.0.0.5, 10.4.0.5 10.2.0.5 10.3.0.5 10.1.0.5", "same order"},
		"the management controller's network, WLAN and a modem": {func(n *draft) {
			n.add("eno1", "", "10.0.0.5/24")
			n.add("enp1s0f4u4", "", "16.1.15.2/30").Driver = "cdc_eem"
			n.add("wlp3s0", "", "192.168.1.5/24").Radio = true
			n.add("wwan0", "", "100.64.3.7/29").Driver = "cdc_mbim"
			n.out("wwan0", 50)
			n.out("eno1", 100)
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"a small machine on WLAN": {func(n *draft) {
			n.add("wlan0", "", "dhcp 192.168.1.5/24").Radio = true
			n.out("wlan0", 600)
		}, Options{Witness: true}, "192.168.1.5", "192.168.1.5 was assigned to wlan0"},
		"addresses that move, and a second one": {func(n *draft) {
			n.add("eno1", "", "10.0.0.100/32", "2nd 10.0.0.9/24", "10.0.0.5/24", "2001:db8::5/64")
			n.out("eno1", 0)
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"the address from which the machine speaks": {func(n *draft) {
			n.add("eno1", "", "10.0.0.4/24", "2nd 10.0.0.5/24")
			n.out("eno1", 0)
			n.Defaults[0].Source = netip.MustParseAddr("10.0.0.5")
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"two switches to which the host announces its address": {func(n *draft) {
			n.add("lo", "", "10.255.0.5/32").Medium = "loopback"
			n.add("eno1", "", "10.1.0.1/31")
			n.add("eno2", "", "10.2.0.1/31")
			for _, nic := range []string{"eno1", "eno2"} {
				n.out(nic, 20)
			}
			for i := range n.Defaults {
				n.Defaults[i].Source = netip.MustParseAddr("10.255.0.5")
			}
		}, Options{}, "10.255.0.5, 10.255.0.5", ""},
		"management in a routing table of its own": {func(n *draft) {
			n.add("mgmt", "vrf")
			n.add("eno1", "", "192.168.50.5/24")
			n.on("mgmt", "eno1")
			n.add("eno2", "", "10.0.0.5/24")
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"all traffic goes through a tunnel": {func(n *draft) {
			n.add("tun0", "tuntap", "10.8.0.2/24").Medium = "none"
			n.add("eno1", "", "10.0.0.5/24")
			n.out("tun0", 0)
		}, Options{}, "10.0.0.5, 10.0.0.5", ""},
		"the first host is behind a tunnel": {func(n *draft) {
			n.add("eno1", "", "10.0.0.5/24")
			n.add("wg0", "wireguard", "10.9.0.3/24").Medium = "none"
			n.out("eno1", 0)
		}, Options{Witness: true, From: "10.9.0.3"}, "10.9.0.3", ""},
		"Open vSwitch": {func(n *draft) {
			n.add("eno1", "")
			n.add("ovs-system", "openvswitch")
			n.on("ovs-system", "eno1")
			n.add("vmbr0", "openvswitch", "10.0.0.5/24")
			n.out("vmbr0", 0)
		}, Options{}, "10.0.0.5, 10.0.0.5", "no bridge"},
		"a container with containers": {func(n *draft) {
			n.add("eth0", "veth", "10.0.0.5/24")
			n.add("eth1", "macvlan", "10.77.2.1/24")
			n.add("docker0", "bridge", "172.17.0.1/16")
			n.add("veth1", "veth")
			n.on("docker0", "veth1")
			n.out("eth0", 0)
		}, Options{}, "10.0.0.5, 10.77.2.1", "no bridge"},
		"IPv6 alone": {func(n *draft) {
			n.add("eno1", "", "dhcp 2001:db8::aa/64", "2001:db8::5/64")
			n.add("eno2", "", "fd00:2::5/64")
			n.out("eno1", 1024)
			n.Defaults[0].IPv6 = true
		}, Options{}, "2001:db8::5, fd00:2::5", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var n draft
			c.make(&n)
			p, err := Propose("a", n.Links(), c.options)
			if err != nil {
				t.Fatal(err)
			}
			at, _ := netip.ParseAddrPort(p.Config.ClusterAddress)
			got := at.Addr().String()
			if copies := p.Config.WithDefaults().ReplicationAddresses; len(copies) > 0 {
				got += ", " + strings.Join(copies, " ")
			}
			var bridges []string
			for _, name := range slices.Sorted(maps.Keys(p.Config.Bridges)) {
				bridges = append(bridges, fmt.Sprintf("%s=%s", name, p.Config.Bridges[name]))
			}
			if len(bridges) > 0 {
				got += ", " + strings.Join(bridges, " ")
			}
			if got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			if advice := strings.Join(p.Advice, "\n"); !strings.Contains(advice, c.advice) {
				t.Errorf("advice: %s", advice)
			}
		})
	}
}
