package uplink

import (
	"bytes"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// ownHost puts the test into a network namespace with a bridge br0 and a cable on it, eth0, that leads to far0.
func ownHost(t *testing.T) netlink.Link {
	t.Helper()
	uplinktest.Namespace(t)
	uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "eth0", "far0", "f4:02:70:00:00:01")
	return uplinktest.Find(t, "br0")
}

// eventually waits for what the kernel does when it likes.
func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !is(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

func openProbe(t *testing.T, bridge netlink.Link) *Probe {
	t.Helper()
	p, err := OpenProbe(bridge)
	uplinktest.Must(t, err)
	t.Cleanup(func() { p.Close() })
	forwards(t, p.Index())
	return p
}

func forwards(t *testing.T, index int) {
	t.Helper()
	eventually(t, "a port forwards", func() bool {
		states, err := States()
		uplinktest.Must(t, err)
		return states[index] == Forwarding
	})
}

// dropped is what of a guest's frames does not pass; what should pass gets all the time that it needs.
func dropped(t *testing.T, p *Probe, want ...Traffic) {
	t.Helper()
	within := 30 * time.Second
	if len(want) > 0 {
		within = 300 * time.Millisecond
	}
	from, to := SampleAddresses(uplinktest.Find(t, "br0"), netip.Addr{})
	got, err := p.Dropped(from, to, within)
	for range 20 { // on a busy machine a frame may take longer than that
		if err != nil || len(got) <= len(want) {
			break
		}
		got, err = p.Dropped(from, to, within)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v are dropped (%v), expected %v", got, err, want)
	}
}

// The host keeps its address, its bridge keeps its MTU, and it receives nothing. Nor does the probe receive anything
// from the network.
func TestAProbeDisturbsNothing(t *testing.T) {
	bridge := ownHost(t)
	p := openProbe(t, bridge)
	now := uplinktest.Find(t, "br0").Attrs()
	if !bytes.Equal(now.HardwareAddr, bridge.Attrs().HardwareAddr) || now.MTU != 1500 {
		t.Errorf("the bridge was %+v, and is %+v", bridge.Attrs(), now)
	}
	received := func() uint64 { return uplinktest.Find(t, p.link.Attrs().Name).Attrs().Statistics.TxPackets }
	before := received()
	const questions = 50
	for range questions { // to everybody; they go over the bridge
		if _, err := Ask(uplinktest.Find(t, "far0"), netip.MustParseAddr("10.9.0.9"), time.Millisecond); err != nil {
			t.Fatal(err)
		}
	}
	dropped(t, p)
	if n := received() - before; n < 3 || n >= questions { // its own, and what the kernel sends on each interface
		t.Errorf("%d frames have reached the probe", n)
	}
	uplinktest.Must(t, p.Close())
	eventually(t, "its port is gone", func() bool {
		_, err := netlink.LinkByIndex(p.Index())
		return err != nil
	})
}

func TestABridgeWithVLANs(t *testing.T) {
	for _, pvid := range []uint16{0, 1} {
		ownHost(t)
		filter := true
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br1"}, VlanFiltering: &filter, VlanDefaultPVID: &pvid}); err != nil {
			t.Skipf("needs a kernel with bridge VLAN filtering: %v", err)
		}
		uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "br1")))
		dropped(t, openProbe(t, uplinktest.Find(t, "br1")))
	}
}

// Checks what filters bridged frames on hosts, how that is reported, and that the remedy works.
func TestFilters(t *testing.T) {
	const routed, bridged = "net.bridge.bridge-nf-call-iptables is 1", "of nftables' table bridge"
	hand := func(t *testing.T, setting, value string) {
		if err := os.WriteFile("/proc/sys/net/bridge/"+setting, []byte(value), 0); err != nil {
			t.Skipf("needs the kernel module br_netfilter: %v", err)
		}
	}
	for name, c := range map[string]struct {
		filter   []string
		dropped  []Traffic
		wantText []string
		remedy   func(t *testing.T)
	}{
		"a container engine, fixed by the setting": {
			[]string{"iptables -P FORWARD DROP"}, []Traffic{IPv4}, []string{"chain FORWARD of nftables' table ip filter drops what no rule accepts", routed},
			func(t *testing.T) { hand(t, "bridge-nf-call-iptables", "0") },
		},
		"a container engine, fixed by a rule": {
			[]string{"iptables -P FORWARD DROP"}, []Traffic{IPv4}, []string{routed},
			func(t *testing.T) {
				uplinktest.Run(t, "iptables", "-I", "FORWARD", "-i", "br0", "-o", "br0", "-j", "ACCEPT")
			},
		},
		"iptables of the old kind": {
			[]string{"iptables-legacy -P FORWARD DROP"}, []Traffic{IPv4}, []string{"the host's packet filter (iptables, nftables)", routed},
			func(t *testing.T) { hand(t, "bridge-nf-call-iptables", "0") },
		},
		"IPv6": {
			[]string{"ip6tables -P FORWARD DROP"}, []Traffic{IPv6}, []string{"table ip6 filter", "bridge-nf-call-ip6tables is 1"},
			func(t *testing.T) { hand(t, "bridge-nf-call-ip6tables", "0") },
		},
		"nftables for all protocols": {
			[]string{"nft add table inet wall", "nft add chain inet wall through {type filter hook forward priority 0;policy drop;}"}, []Traffic{IPv4, IPv6}, []string{"chain through of nftables' table inet wall"},
			func(t *testing.T) {
				uplinktest.Run(t, "nft", "add", "rule", "inet", "wall", "through", "iifname", "br0", "oifname", "br0", "accept")
			},
		},
		"a firewall whose last rule refuses the rest": {
			[]string{"nft add table inet zones", "nft add chain inet zones last {type filter hook forward priority 10;policy accept;}", "nft add rule inet zones last reject"},
			[]Traffic{IPv4, IPv6}, []string{"a rule of the chain last of nftables' table inet zones"},
			func(t *testing.T) {
				uplinktest.Run(t, "nft", "insert", "rule", "inet", "zones", "last", "iifname", "br0", "oifname", "br0", "accept")
			},
		},
		"nftables for bridges": {
			[]string{"nft add table bridge wall", "nft add chain bridge wall through {type filter hook forward priority 0;policy drop;}"}, []Traffic{ARP, IPv4, IPv6}, []string{"chain through " + bridged + " wall"},
			func(t *testing.T) { uplinktest.Run(t, "nft", "add", "rule", "bridge", "wall", "through", "accept") },
		},
		"a rule of ebtables": {
			[]string{"ebtables -A FORWARD -p arp -j DROP"}, []Traffic{ARP}, []string{"a rule of the chain FORWARD " + bridged + " filter"},
			func(t *testing.T) { uplinktest.Run(t, "ebtables", "-F", "FORWARD") },
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := openProbe(t, ownHost(t))
			for _, setting := range []string{"bridge-nf-call-iptables", "bridge-nf-call-ip6tables"} {
				hand(t, setting, "1")
			}
			hand(t, "bridge-nf-call-arptables", "0")
			dropped(t, p)
			if old := "iptables-legacy"; strings.HasPrefix(c.filter[0], old) && exec.Command(old, "-S").Run() != nil {
				t.Skip("neither the kernel nor the system has them any more")
			}
			for _, command := range c.filter {
				argv := strings.SplitN(command, " ", 7)
				uplinktest.Run(t, argv...)
			}
			dropped(t, p, c.dropped...)
			why := Filter("br0", c.dropped[0])
			for _, part := range append(c.wantText, string(c.dropped[0])+" frames are dropped") {
				if !strings.Contains(why, part) {
					t.Errorf("%q does not contain %q", why, part)
				}
			}
			t.Log(why)
			c.remedy(t)
			dropped(t, p)
		})
	}
}

func TestProbeAddresses(t *testing.T) {
	bridge := ownHost(t)
	for _, c := range []struct{ own, known, from, to string }{
		{"", "", "192.0.2.1", "192.0.2.2"},
		{"", "10.9.0.1", "10.9.0.2", "10.9.0.3"},
		{"10.9.0.1/24", "10.9.0.2", "10.9.0.2", "10.9.0.3"},
		{"10.9.0.2/24", "", "10.9.0.1", "10.9.0.3"},
		{"10.9.0.2/31", "", "192.0.2.1", "192.0.2.2"},
	} {
		if c.own != "" {
			a, err := netlink.ParseAddr(c.own)
			uplinktest.Must(t, err)
			uplinktest.Must(t, netlink.AddrReplace(bridge, a))
		}
		var known netip.Addr
		if c.known != "" {
			known = netip.MustParseAddr(c.known)
		}
		if from, to := SampleAddresses(bridge, known); from.String() != c.from || to.String() != c.to {
			t.Errorf("%+v: %v and %v", c, from, to)
		}
		if c.own != "" {
			a, _ := netlink.ParseAddr(c.own)
			uplinktest.Must(t, netlink.AddrDel(bridge, a))
		}
	}
}

// The spanning tree keeps a new port silent, and its setting determines for how long.
func TestSpanningTree(t *testing.T) {
	bridge := ownHost(t)
	silent := func(want time.Duration) {
		t.Helper()
		if got, err := SpanningTree(bridge); err != nil || got != want {
			t.Errorf("%v %v, expected %v", got, err, want)
		}
	}
	silent(0)
	uplinktest.Run(t, "ip", "link", "set", "br0", "type", "bridge", "stp_state", "1", "forward_delay", "400")
	silent(8 * time.Second)
	p, err := OpenProbe(bridge)
	uplinktest.Must(t, err)
	defer p.Close()
	eventually(t, "a new port waits", func() bool {
		states, err := States()
		uplinktest.Must(t, err)
		return states[p.Index()] == Listening
	})
}

// A router answers the host, and a filter towards the cable keeps guests from it.
func TestAProbeAsksTheWayOfGuests(t *testing.T) {
	ownHost(t)
	host, err := netns.Get()
	uplinktest.Must(t, err)
	defer host.Close()
	router, err := netns.New()
	uplinktest.Must(t, err)
	defer router.Close()
	uplinktest.Must(t, netns.Set(host))
	cable := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth1"}, PeerName: "router", PeerNamespace: netlink.NsFd(router)}
	uplinktest.Must(t, netlink.LinkAdd(cable))
	uplinktest.Must(t, netlink.LinkSetMaster(cable, uplinktest.Find(t, "br0")))
	uplinktest.Must(t, netlink.LinkSetUp(cable))
	uplinktest.Must(t, netns.Set(router))
	address, err := netlink.ParseAddr("10.9.0.1/24")
	uplinktest.Must(t, err)
	uplinktest.Must(t, netlink.AddrAdd(uplinktest.Find(t, "router"), address))
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "router")))
	uplinktest.Must(t, netns.Set(host))

	bridge := uplinktest.Find(t, "br0")
	p := openProbe(t, bridge)
	forwards(t, cable.Index)
	ask := func(whose string, within time.Duration, answered, alone bool) {
		t.Helper()
		if got, only, err := p.Ask(bridge, netip.MustParseAddr(whose), within); err != nil || got != answered || only != alone {
			t.Errorf("%s answers: %v, the host alone: %v, %v; expected %v and %v", whose, got, only, err, answered, alone)
		}
	}
	for range 2 {
		ask("10.9.0.1", 20*time.Second, true, false)
	}
	ask("10.9.0.2", 50*time.Millisecond, false, false)
	uplinktest.Run(t, "ebtables", "-A", "FORWARD", "-o", "eth1", "-j", "DROP")
	ask("10.9.0.1", time.Second, false, true)
	uplinktest.Run(t, "ebtables", "-F", "FORWARD")
	ask("10.9.0.1", 20*time.Second, true, false)
}
