package taps

import (
	"net"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/vmm/tap"
)

func TestTaps(t *testing.T) {
	uplinktest.Namespace(t)
	cfg := &config.Config{}
	cfg.Bridges = map[string]string{"lan": "br0"}
	a := raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}, {MAC: "52:54:00:00:00:02", Bridge: "lan"}}}}
	if _, err := Prepare(cfg, a); err == nil || !strings.Contains(err.Error(), `no bridge "br0"`) || !strings.Contains(err.Error(), "[bridges]") {
		t.Fatalf("without the bridge: %v", err)
	}
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}); err != nil {
		t.Skipf("needs bridges: %v", err)
	}
	for range 2 { // again with the taps there
		names, err := Prepare(cfg, a)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			l, err := netlink.LinkByName(n)
			if err != nil || l.Attrs().MasterIndex == 0 || len(n) > 15 {
				t.Fatalf("%s: %+v %v", n, l, err)
			}
		}
	}
	// A NIC whose cable is pulled is on no bridge. Its tap is still up, because the guest's process would otherwise
	// consider the NIC broken.
	a.Spec.Nets[1].Pulled = true
	if names, err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	} else if l := uplinktest.Find(t, names[1]); l.Attrs().MasterIndex != 0 || l.Attrs().Flags&net.FlagUp == 0 {
		t.Errorf("a NIC without a cable: %+v", l)
	}
	a.Spec.Nets[1].Pulled = false
	// The single-queue tap of an earlier version is replaced.
	uplinktest.Run(t, "ip", "link", "del", Name(a.Guest, 1))
	uplinktest.Run(t, "ip", "tuntap", "add", Name(a.Guest, 1), "mode", "tap")
	a.Spec.CPUs = 2
	a.Spec.Nets[1].Queues, a.Spec.Nets[1].MTU = 1, 9000
	if _, err := Prepare(cfg, a); err == nil || !strings.Contains(err.Error(), "MTU of 1500") || !strings.Contains(err.Error(), "ip link set br0 mtu 9000") {
		t.Errorf("on a bridge with less: %v", err)
	}
	br, err := netlink.LinkByName("br0")
	if err != nil || netlink.LinkSetMTU(br, 9000) != nil {
		t.Fatalf("raise the bridge's MTU: %v", err)
	}
	for i := range 2 {
		names, err := Prepare(cfg, a)
		if err != nil {
			t.Fatal(err)
		}
		l, err := netlink.LinkByName(names[i])
		if err != nil {
			t.Fatal(err)
		}
		if p, ok := l.(*netlink.Tuntap); !ok || !IsMultiQueue(l) || p.MTU != 9000 || p.NonPersist {
			t.Errorf("NIC %d: %+v", i, l)
		}
		p, err := tap.Open(names[i], tap.Options{Queues: a.Spec.Nets[i].QueuePairs(a.Spec.CPUs)})
		if err != nil {
			t.Fatal(err)
		}
		p.Close()
	}
	if err := netlink.LinkAdd(&netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Name: "dummy9"}}); err == nil {
		cfg.Bridges["lan"] = "dummy9"
		if _, err := Prepare(cfg, a); err == nil || !strings.Contains(err.Error(), "is not a bridge") {
			t.Errorf("on something else: %v", err)
		}
	}
	for range 2 {
		if err := Remove(a); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := netlink.LinkByName(Name("g", 0)); err == nil {
		t.Error("the tap is still there")
	}
}

// What a guest is put on stays the host's: the bridge has the address of its cable, and the MTU that it had.
func TestABridgeStaysAsItIs(t *testing.T) {
	uplinktest.Namespace(t)
	const cable = "f4:02:70:00:00:01" // higher than most random addresses
	mac, err := net.ParseMAC(cable)
	if err != nil {
		t.Fatal(err)
	}
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}); err != nil {
		t.Skipf("needs bridges: %v", err)
	}
	br0 := func() netlink.Link {
		l, err := netlink.LinkByName("br0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	eth0 := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", HardwareAddr: mac, MTU: 9000, MasterIndex: br0().Attrs().Index}, PeerName: "switch"}
	if err := netlink.LinkAdd(eth0); err != nil {
		t.Skipf("needs virtual cables: %v", err)
	}
	cfg := &config.Config{}
	for _, own := range []string{"52:54:00:00:00:01", "fe:54:00:00:00:01"} {
		for _, name := range []string{"g", "qualify-0123456789ab"} {
			a := raftstate.Assignment{Guest: name, Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{MAC: own, Bridge: "br0"}}}}
			names, err := Prepare(cfg, a)
			if err != nil {
				t.Fatal(err)
			}
			if l, err := netlink.LinkByName(names[0]); err != nil || l.Attrs().HardwareAddr.String() == own {
				t.Errorf("the tap has its guest's address: %+v, %v", l, err)
			}
			if b := br0().Attrs(); b.HardwareAddr.String() != cable || b.MTU != 9000 {
				t.Errorf("guest %s, %s: the bridge has the address %v and an MTU of %d", a.Guest, own, b.HardwareAddr, b.MTU)
			}
			if err := Remove(a); err != nil {
				t.Fatal(err)
			}
		}
	}
}
