package setup

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// Machine matches what the kernel reports about the network.
func TestTheKernelsAnswers(t *testing.T) {
	uplinktest.Namespace(t)
	must := func(err error) {
		t.Helper()
		uplinktest.Must(t, err)
	}
	address := func(link, text string, flags int) {
		t.Helper()
		a, err := netlink.ParseAddr(text)
		must(err)
		a.Flags = flags
		if flags&unix.IFA_F_PERMANENT == 0 && flags != 0 {
			a.ValidLft, a.PreferedLft = 3600, 3600
		}
		must(netlink.AddrAdd(uplinktest.Find(t, link), a))
	}
	br0 := uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "eno1", "switch1", "f4:02:70:00:00:01")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eno2"}, PeerName: "switch2"}))
	must(netlink.LinkSetUp(uplinktest.Find(t, "eno2"))) // the other end is switched off
	must(netlink.LinkAdd(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "flannel.1"}, VxlanId: 5, Port: 4789}))
	address("br0", "10.0.0.5/24", 0)
	address("br0", "10.0.0.6/24", 0)
	address("br0", "10.9.0.7/24", unix.IFA_F_NOPREFIXROUTE) // for an hour
	address("br0", "169.254.3.4/16", 0)
	address("eno2", "10.77.2.1/24", 0)

	index := br0.Attrs().Index
	all := func(bits int) *net.IPNet { return &net.IPNet{IP: make(net.IP, bits/8), Mask: net.CIDRMask(0, bits)} }
	must(netlink.RouteAdd(&netlink.Route{Dst: all(32), Gw: net.IPv4(10, 0, 0, 1), LinkIndex: index, Priority: 100, Src: net.IPv4(10, 0, 0, 6)}))
	must(netlink.RouteAdd(&netlink.Route{Dst: all(32), Priority: 300, MultiPath: []*netlink.NexthopInfo{
		{LinkIndex: index, Gw: net.IPv4(10, 0, 0, 2)}, {LinkIndex: uplinktest.Find(t, "eno1").Attrs().Index, Flags: int(netlink.FLAG_ONLINK), Gw: net.IPv4(10, 0, 0, 3)},
	}}))
	must(netlink.RouteAdd(&netlink.Route{Dst: all(32), Type: unix.RTN_UNREACHABLE, Priority: 400}))

	// A NIC with a device, and one of the same name in another network namespace.
	sys := t.TempDir()
	for name, number := range map[string]int{"eno1": uplinktest.Find(t, "eno1").Attrs().Index, "eno2": 4711} {
		dir := filepath.Join(sys, "class", "net", name)
		must(os.MkdirAll(filepath.Join(dir, "device", "physfn", "net", "ens1"), 0o755))
		must(os.Mkdir(filepath.Join(dir, "phy80211"), 0o755))
		must(os.Symlink("../../drivers/cdc_ether", filepath.Join(dir, "device", "driver")))
		must(os.WriteFile(filepath.Join(dir, "ifindex"), []byte(strconv.Itoa(number)+"\n"), 0o600))
		must(os.WriteFile(filepath.Join(dir, "speed"), []byte("25000\n"), 0o600))
	}

	m, err := readNetwork(sys)
	must(err)
	find := func(name string) Interface {
		i := slices.IndexFunc(m.Interfaces, func(i Interface) bool { return i.Name == name })
		if i < 0 {
			t.Fatalf("%s is missing in %+v", name, m.Interfaces)
		}
		return m.Interfaces[i]
	}
	b := find("br0")
	want := []Address{
		{Prefix: netip.MustParsePrefix("10.0.0.5/24")}, {Prefix: netip.MustParsePrefix("10.0.0.6/24"), Secondary: true},
		{Prefix: netip.MustParsePrefix("10.9.0.7/24"), Leased: true},
	}
	slices.SortFunc(b.Addresses, func(a, b Address) int { return a.Addr().Compare(b.Addr()) })
	if b.Kind != "bridge" || b.Medium != "ether" || !b.Carrier || !slices.Equal(b.Addresses, want) {
		t.Errorf("%+v", b)
	}
	if c := find("eno1"); c.Kind != "veth" || c.Master != index || c.Driver != "cdc_ether" || !c.Radio || c.Mbps != 25000 || c.Physical != "ens1" {
		t.Errorf("%+v", c)
	}
	if c := find("eno2"); c.Carrier || c.Driver != "" || c.Radio || c.Physical != "" || c.Mbps == 25000 {
		t.Errorf("%+v", c)
	}
	if v, lo := find("flannel.1"), find("lo"); v.Kind != "vxlan" || lo.Kind != "" || lo.Medium != "loopback" {
		t.Errorf("%+v %+v", v, lo)
	}
	var metrics []int
	for _, r := range m.Defaults {
		if !r.IPv6 { // of which the kernel may have one that forbids
			metrics = append(metrics, r.Metric)
		}
	}
	if !slices.Equal(metrics, []int{100, 300, 300}) || m.Defaults[0].Source != netip.MustParseAddr("10.0.0.6") || m.Defaults[0].Interface != index {
		t.Errorf("%+v", m.Defaults)
	}
	if l := m.Links()[0]; l.Name != "br0" || !l.Outward || l.Addresses[0].String() != "10.0.0.6" || !slices.Equal(l.Ports, []string{"eno1"}) {
		t.Errorf("%+v", l)
	}
}
