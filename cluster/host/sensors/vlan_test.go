package sensors

import (
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

func filterVLANs(t *testing.T) {
	t.Helper()
	if out, err := exec.Command("ip", "link", "set", "br0", "type", "bridge", "vlan_filtering", "1").CombinedOutput(); err != nil {
		t.Skipf("needs a kernel with bridge VLAN filtering: %s", out)
	}
}

// routerInVLAN20 adds a port to br0 that answers ARP requests tagged with VLAN 20, and no others.
func routerInVLAN20(t *testing.T) netlink.Link {
	t.Helper()
	port := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: "router"}, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	uplinktest.Must(t, netlink.LinkAdd(port))
	t.Cleanup(func() { port.Fds[0].Close() })
	uplinktest.Must(t, netlink.LinkSetMaster(port, uplinktest.Find(t, "br0")))
	uplinktest.Must(t, netlink.LinkSetUp(port))
	go func() {
		mac := []byte{2, 0, 0, 0, 0, 1}
		for f := make([]byte, 2048); ; {
			n, err := port.Fds[0].Read(f)
			if err != nil {
				return
			}
			if n >= 46 && string(f[12:18]) == "\x81\x00\x00\x14\x08\x06" {
				port.Fds[0].Write(slices.Concat(f[6:12], mac, f[12:24], []byte{0, 2}, mac, f[42:46], f[26:36]))
			}
		}
	}()
	return port
}

// probeVLANs expects VLAN 20 to work, and VLAN 30 to be lost for this reason.
func probeVLANs(t *testing.T, reason string) {
	t.Helper()
	cfg, router := hostConfig(), netip.MustParseAddr("10.0.0.1")
	cfg.Network.Probe = map[string]netip.Addr{"br0/20": router, "br0/30": router}
	w, now := newNetworks(cfg), time.Hour
	w.bridges.clock = func() time.Duration { return now }
	defer w.Close()
	for end := time.Now().Add(time.Minute); ; now += time.Minute {
		links, err := uplink.Links()
		uplinktest.Must(t, err)
		states, err := uplink.States()
		uplinktest.Must(t, err)
		_, _, err = w.bridges.poll(links, states, []string{"br0", "br0/20", "br0/30"}, nil)
		uplinktest.Must(t, err)
		is := w.bridges.info()
		if is["br0/30"].State == fencing.Lost && strings.Contains(is["br0/30"].Reason, reason) && is["br0"].State == fencing.Works && is["br0/20"].State == fencing.Works {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%+v", is)
		}
	}
	for s, p := range w.bridges.probes {
		if s.vlan == 20 {
			if answered, _, err := p.Ask(uplinktest.Find(t, "br0"), router, time.Minute); !answered {
				t.Errorf("no answer in VLAN 20: %v", err)
			}
			return
		}
	}
	t.Error("VLAN 20 has no probe")
}

func TestProbesInVLANs(t *testing.T) {
	if !uplinktest.Alone(t, 2*time.Minute) {
		return
	}
	uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "eth0", "switch", cableMAC)
	routerInVLAN20(t)
	probeVLANs(t, "10.0.0.1 is not responding")
}

func TestProbesOnAFilteringBridge(t *testing.T) {
	if !uplinktest.Alone(t, 2*time.Minute) {
		return
	}
	uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "eth0", "switch", cableMAC)
	filterVLANs(t)
	for _, port := range []netlink.Link{routerInVLAN20(t), uplinktest.Find(t, "eth0")} {
		uplinktest.Must(t, netlink.BridgeVlanAdd(port, 20, false, false, false, true))
	}
	probeVLANs(t, "bridge vlan add dev eth0 vid 30")
}

// The port of a NIC with a VLAN is a tagged member of that VLAN alone, and an ordinary port again without one.
func TestANICsVLANOnAFilteringBridge(t *testing.T) {
	h := newNICHost(t)
	nic := &h.guest.Spec.Nets[0]
	check := func(when, want string) {
		t.Helper()
		all, err := netlink.BridgeVlanList()
		uplinktest.Must(t, err)
		in := ""
		for _, v := range all[int32(uplinktest.Find(t, h.tap).Attrs().Index)] {
			in += fmt.Sprintf("%d %v %v;", v.Vid, v.PortVID(), v.EngressUntag())
		}
		if in != want {
			t.Errorf("%s the tap is in the VLANs %q, want %q", when, in, want)
		}
	}
	restart := func(vlan int) {
		t.Helper()
		nic.VLAN = vlan
		_, err := taps.Prepare(h.taps.cfg, h.guest)
		uplinktest.Must(t, err)
	}
	restart(20)
	filterVLANs(t)
	h.waits("")
	check("once the bridge filters", "20 false false;")
	for _, c := range []struct {
		vlan int
		want string
	}{{30, "30 false false;"}, {0, "1 true true;"}, {1, "1 false false;"}} {
		nic.VLAN = c.vlan
		for _, nic.Pulled = range []bool{true, false} {
			h.poll()
		}
		check("after a change", c.want)
	}
	restart(20)
	check("after a start in another VLAN", "20 false false;")
	restart(0)
	check("after a start without a VLAN", "1 true true;")
}
