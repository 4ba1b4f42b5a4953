package sensors

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/vmm/tap"
)

const cableMAC = "f4:02:70:00:00:01" // higher than most random addresses

// Who takes a tap off its bridge so often within this time does it again, by package diagnosis.
const (
	takenOften  = 3
	takenWithin = 10 * time.Minute
)

func hostConfig() *config.Config {
	cfg := (&config.Config{Name: "a"}).WithDefaults()
	return &cfg
}

func newNetworks(cfg *config.Config) *Networks {
	return NewNetworks(cfg, zap.NewNop(), eventqueue.New(zap.NewNop()))
}

// nicHost is a host with a bridge br0, on which a guest g has its tap, and a process that has it open.
type nicHost struct {
	t       *testing.T
	taps    *guestTaps
	now     time.Duration
	guest   raftstate.Assignment
	tap     string
	process *tap.Tap
	runs    bool
	moved   bool // by an operation, at the last poll
}

func newNICHost(t *testing.T, settings ...string) *nicHost {
	t.Helper()
	uplinktest.Namespace(t)
	uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "eth0", "switch", cableMAC)
	if len(settings) > 0 {
		uplinktest.Run(t, append([]string{"ip", "link", "set", "br0", "type", "bridge"}, settings...)...)
	}
	cfg := hostConfig()
	w := newNetworks(cfg)
	h := &nicHost{t: t, taps: &w.taps, now: time.Hour, runs: true}
	h.taps.clock = func() time.Duration { return h.now }
	t.Cleanup(w.Close)
	h.guest = raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Spec.CPUs = 1
		a.Spec.Nets = []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "br0"}}
	})
	h.spawn()
	return h
}

// spawn does what a process of the guest needs, and what it does to its tap.
func (h *nicHost) spawn() {
	h.t.Helper()
	names, err := taps.Prepare(h.taps.cfg, h.guest)
	uplinktest.Must(h.t, err)
	h.tap = names[0]
	h.process, err = tap.Open(h.tap, tap.Options{Queues: 1})
	uplinktest.Must(h.t, err)
	h.t.Cleanup(func() { h.process.Close() })
}

// poll polls once, a second later, and returns what is wrong.
func (h *nicHost) poll() (back bool, nic diagnosis.NIC) {
	h.t.Helper()
	h.now += time.Second
	links, err := uplink.Links()
	uplinktest.Must(h.t, err)
	states, err := uplink.States()
	uplinktest.Must(h.t, err)
	returned, moved, err := h.taps.poll(links, states, []raftstate.Assignment{h.guest}, map[string]bool{"g": h.runs})
	h.moved = len(moved) > 0
	uplinktest.Must(h.t, err)
	if all := h.taps.info()["g"]; len(all) > 0 {
		nic = all[0]
	}
	return returned["g"] != "", nic
}

// waits polls until the reported reason contains part.
func (h *nicHost) waits(part string) diagnosis.NIC {
	h.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		_, nic := h.poll()
		if strings.Contains(nic.Reason, part) && (nic.Reason != "") == (part != "") {
			return nic
		}
		if time.Now().After(deadline) {
			h.t.Fatalf("%+v, expected a reason with %q", nic, part)
		}
	}
}

func (h *nicHost) on() int { return uplinktest.Find(h.t, h.tap).Attrs().MasterIndex }

// A restart of the host's networking makes the bridge anew, and nothing is on it but what the system's configuration names.
func TestATapComesBackToItsBridge(t *testing.T) {
	h := newNICHost(t)
	if back, nic := h.poll(); back || nic != (diagnosis.NIC{}) {
		t.Fatalf("at first: %v %+v", back, nic)
	}
	uplinktest.Must(t, netlink.LinkSetNoMaster(uplinktest.Find(t, h.tap)))
	h.runs = false
	if back, nic := h.poll(); back || nic != (diagnosis.NIC{}) || h.on() != 0 {
		t.Errorf("a process of the guest is only just being started, which puts the tap there: %v %+v", back, nic)
	}
	h.runs = true
	if back, _ := h.poll(); !back {
		t.Error("the tap of a guest that runs is on no bridge")
	}
	uplinktest.Must(t, netlink.LinkDel(uplinktest.Find(t, "br0")))
	if _, nic := h.poll(); nic.Reason != "there is no bridge br0" {
		t.Errorf("without its bridge: %+v", nic)
	}
	br := uplinktest.Bridge(t, "br0")
	for range uplinkWaitPolls - 1 {
		if back, nic := h.poll(); back || h.on() != 0 || nic.Reason == "" {
			t.Errorf("a bridge that has no cable yet gets the address of the tap: %+v", nic)
		}
	}
	uplinktest.Must(t, netlink.LinkSetMaster(uplinktest.Find(t, "eth0"), br))
	if back, _ := h.poll(); !back || h.on() != br.Attrs().Index {
		t.Errorf("the tap is on no bridge: %+v", uplinktest.Find(t, h.tap))
	}
	if got := uplinktest.Find(t, "br0").Attrs().HardwareAddr.String(); got != cableMAC {
		t.Errorf("the bridge has the address %s", got)
	}
	h.waits("")

	// A network manager on the host claims the tap.
	for range takenOften - 1 {
		link := uplinktest.Find(t, h.tap)
		uplinktest.Must(t, netlink.LinkSetNoMaster(link))
		uplinktest.Must(t, netlink.LinkSetDown(link))
		if back, _ := h.poll(); !back || h.on() != br.Attrs().Index || uplinktest.Find(t, h.tap).Attrs().RawFlags&unix.IFF_UP == 0 {
			t.Errorf("the tap is not back: %+v", uplinktest.Find(t, h.tap))
		}
	}
	if _, nic := h.poll(); !strings.Contains(nic.Warning, "repeatedly removed") || nic.Reason != "" {
		t.Errorf("that happens all the time: %+v", nic)
	}
	h.now += takenWithin
	if _, nic := h.poll(); nic != (diagnosis.NIC{}) {
		t.Errorf("it has stopped: %+v", nic)
	}
	other := uplinktest.Bridge(t, "br1")
	uplinktest.Must(t, netlink.LinkSetMaster(uplinktest.Find(t, h.tap), other))
	if back, nic := h.poll(); back || h.on() != other.Attrs().Index || !strings.Contains(nic.Warning, "is not on bridge br0") {
		t.Errorf("an operator has put it elsewhere: %v %+v", back, nic)
	}
}

// An operator moves a NIC to another bridge, pulls its cable and plugs it in again. None of that counts as a fault.
func TestANICMoves(t *testing.T) {
	h := newNICHost(t)
	h.waits("")
	dmz := uplinktest.Bridge(t, "dmz")
	uplinktest.Cable(t, "dmz", "eth1", "switch1", cableMAC)
	nic := &h.guest.Spec.Nets[0]
	for _, c := range []struct {
		name   string
		change func()
		on     int
		moved  bool
	}{
		{"to another bridge", func() { nic.Bridge = "dmz" }, dmz.Attrs().Index, true},
		{"nothing", func() {}, dmz.Attrs().Index, false},
		{"its cable is pulled", func() { nic.Pulled = true }, 0, false},
		{"it stays so", func() {}, 0, false},
		{"it is plugged in", func() { nic.Pulled = false }, dmz.Attrs().Index, true},
	} {
		c.change()
		if back, fault := h.poll(); back || fault.Reason != "" || h.on() != c.on || h.moved != c.moved {
			t.Errorf("%s: on %d, moved %v, back %v, %+v", c.name, h.on(), h.moved, back, fault)
		}
	}
	h.waits("")
}

func TestSilentNICs(t *testing.T) {
	h := newNICHost(t)
	h.waits("")
	link := uplinktest.Find(t, h.tap)
	uplinktest.Must(t, netlink.LinkSetDown(link))
	if nic := h.waits("tap " + h.tap + " is down"); nic.State == fencing.Lost {
		t.Errorf("shortly after: %+v", nic)
	}
	h.now += time.Minute
	if _, nic := h.poll(); nic.State != fencing.Lost {
		t.Errorf("after a minute: %+v", nic)
	}
	uplinktest.Must(t, netlink.LinkSetUp(link))
	uplinktest.Must(t, netlink.LinkSetDown(uplinktest.Find(t, "br0")))
	h.waits("bridge br0 is down")
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "br0")))
	h.guest.Spec.Nets[0].MTU = 9000
	h.waits("MTU of 1500")
	h.guest.Spec.Nets[0].MTU = 0
	h.waits("")
	uplinktest.Must(t, netlink.LinkDel(link))
	h.waits("was deleted")
}

// A guest is in the VLAN that the operator chose, even after the bridge was recreated or the NIC's cable was pulled.
func TestATapInVLANs(t *testing.T) {
	h := newNICHost(t)
	filter := func() {
		if out, err := exec.Command("ip", "link", "set", "br0", "type", "bridge", "vlan_filtering", "1").CombinedOutput(); err != nil {
			t.Skipf("needs a kernel with bridge VLAN filtering: %s", out)
		}
	}
	filter()
	h.waits("")
	uplinktest.Must(t, netlink.BridgeVlanDel(uplinktest.Find(t, h.tap), 1, true, true, false, true))
	h.waits("is in none")
	uplinktest.Must(t, netlink.BridgeVlanAdd(uplinktest.Find(t, h.tap), 100, true, true, false, true))
	uplinktest.Must(t, netlink.BridgeVlanAdd(uplinktest.Find(t, h.tap), 7, false, false, false, true))
	h.waits("")
	uplinktest.Must(t, netlink.LinkDel(uplinktest.Find(t, "br0")))
	uplinktest.Must(t, netlink.LinkSetMaster(uplinktest.Find(t, "eth0"), uplinktest.Bridge(t, "br0")))
	filter()
	if back, _ := h.poll(); !back {
		t.Error("the tap is on no bridge")
	}
	check := func(when string) {
		t.Helper()
		all, err := netlink.BridgeVlanList()
		uplinktest.Must(t, err)
		in := ""
		for _, v := range all[int32(uplinktest.Find(t, h.tap).Attrs().Index)] {
			in += fmt.Sprintf("%d %v %v;", v.Vid, v.PortVID(), v.EngressUntag())
		}
		if in != "7 false false;100 true true;" {
			t.Errorf("%s the tap is in the VLANs %s", when, in)
		}
	}
	check("on the new bridge")
	for _, pulled := range []bool{true, false} {
		h.guest.Spec.Nets[0].Pulled = pulled
		h.poll()
	}
	if h.on() == 0 {
		t.Error("the tap is on no bridge")
	}
	check("with its cable back")
}

// The spanning tree keeps a port silent when it gets a carrier. That happens once, and not with each process of the guest.
func TestAPortThatWaitsForTheSpanningTree(t *testing.T) {
	h := newNICHost(t, "stp_state", "1", "forward_delay", "200")
	if nic := h.waits("spanning tree protocol of br0 is not forwarding on"); nic.State == fencing.Lost {
		t.Errorf("that passes by itself: %+v", nic)
	}
	h.waits("")
	carrier := func() bool { return uplinktest.Find(t, h.tap).Attrs().RawFlags&unix.IFF_LOWER_UP != 0 }
	uplinktest.Must(t, h.process.Close())
	if !carrier() {
		t.Error("the port has lost its carrier with the process")
	}
	h.spawn()
	if _, nic := h.poll(); nic.Reason != "" {
		t.Errorf("the next process waits again: %+v", nic)
	}
	// It gets all frames, because there is no other participant.
	if _, err := uplink.Ask(uplinktest.Find(t, "br0"), netip.MustParseAddr("10.9.0.9"), time.Millisecond); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2000)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		raw, err := h.process.Files()[0].SyscallConn()
		uplinktest.Must(t, err)
		n := 0
		uplinktest.Must(t, raw.Control(func(fd uintptr) { n, _ = unix.Read(int(fd), b) }))
		if n > 26 && b[24] == unix.ETH_P_ARP>>8 && b[25] == unix.ETH_P_ARP&0xff {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the guest did not receive a broadcast request")
		}
	}
	uplinktest.Run(t, "ip", "link", "set", "br0", "type", "bridge", "stp_state", "0")
	h.poll()
	uplinktest.Must(t, h.process.Close())
	if carrier() {
		t.Error("a tap is held open unnecessarily")
	}
}

// The version before gave taps random addresses. One may have become the bridge's own, by which the host is known.
func TestATapYieldsItsAddress(t *testing.T) {
	for name, random := range map[string]string{"higher than the cable's": "f6:00:00:00:00:09", "the bridge's own": "02:00:00:00:00:09"} {
		t.Run(name, func(t *testing.T) {
			h := newNICHost(t)
			mac, err := net.ParseMAC(random)
			uplinktest.Must(t, err)
			uplinktest.Must(t, netlink.LinkSetHardwareAddr(uplinktest.Find(t, h.tap), mac))
			before := uplinktest.Find(t, "br0").Attrs().HardwareAddr
			h.poll()
			if got := uplinktest.Find(t, h.tap).Attrs().HardwareAddr.String(); got != "fe:54:00:00:00:01" {
				t.Errorf("the tap has the address %s", got)
			}
			uplinktest.Must(t, taps.Remove(h.guest))
			if after := uplinktest.Find(t, "br0").Attrs().HardwareAddr; !bytes.Equal(after, before) {
				t.Errorf("the bridge had the address %v, and has %v", before, after)
			}
		})
	}
}

// A container engine is installed: its packet filter drops what crosses the bridge, and ARP goes on as if nothing were wrong.
func TestAFilterCutsANetworkOff(t *testing.T) {
	if !uplinktest.Alone(t, 2*time.Minute) {
		return
	}
	uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "eth0", "switch", cableMAC)
	cfg := hostConfig()
	w, now := newNetworks(cfg), time.Hour
	n := &w.bridges
	n.clock = func() time.Duration { return now }
	defer w.Close()
	is := func(want fencing.Standing) diagnosis.Network {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; {
			now += time.Second
			links, err := uplink.Links()
			uplinktest.Must(t, err)
			states, err := uplink.States()
			uplinktest.Must(t, err)
			_, _, err = n.poll(links, states, []string{"br0"}, nil)
			uplinktest.Must(t, err)
			if i := n.info()["br0"]; i.State == want {
				return i
			} else if time.Now().After(deadline) {
				t.Fatalf("%+v, expected %q", i, want)
			}
		}
	}
	is(fencing.Works)
	uplinktest.Must(t, os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("1"), 0))
	uplinktest.Run(t, "iptables", "-P", "FORWARD", "DROP")
	if i := is(fencing.Lost); !strings.Contains(i.Reason, "chain FORWARD") || !strings.Contains(i.Reason, "bridge-nf-call-iptables") {
		t.Errorf("the reason and the remedy: %+v", i)
	}
	uplinktest.Run(t, "iptables", "-I", "FORWARD", "-i", "br0", "-o", "br0", "-j", "ACCEPT")
	is(fencing.Works)

	// The NIC has another name after an update, so nothing puts it on the bridge.
	uplinktest.Must(t, netlink.LinkSetNoMaster(uplinktest.Find(t, "eth0")))
	n.verdicts = diagnosis.NewNetworks(cfg.Network.Patience.D()) // the daemon starts after the host
	if i := is(fencing.Unknown); i.Reason != "" {
		t.Errorf("a bridge for guests alone: %+v", i)
	}
	address, err := netlink.ParseAddr("10.9.0.2/24")
	uplinktest.Must(t, err)
	uplinktest.Must(t, netlink.AddrAdd(uplinktest.Find(t, "br0"), address))
	uplinktest.Must(t, netlink.RouteAdd(&netlink.Route{LinkIndex: uplinktest.Find(t, "br0").Attrs().Index, Gw: net.IPv4(10, 9, 0, 1)}))
	if i := is(fencing.Lost); !strings.Contains(i.Reason, "default route") {
		t.Errorf("the host's own way out: %+v", i)
	}
}

// A cable with a larger MTU comes later, and a tap of an earlier version has less than its bridge had.
func TestATapFollowsItsBridgesCables(t *testing.T) {
	uplinktest.Namespace(t)
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}); err != nil {
		t.Skipf("needs bridges: %v", err)
	}
	cfg := hostConfig()
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Spec.Nets = []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "br0"}}
	})
	if _, err := taps.Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	mtu := func() int {
		t.Helper()
		br, err := netlink.LinkByName("br0")
		if err != nil {
			t.Fatal(err)
		}
		return br.Attrs().MTU
	}
	br, err := netlink.LinkByName("br0")
	if err != nil {
		t.Fatal(err)
	}
	eth0 := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", MTU: 9000, MasterIndex: br.Attrs().Index}, PeerName: "switch"}
	if err := netlink.LinkAdd(eth0); err != nil {
		t.Skipf("needs virtual cables: %v", err)
	}
	if got := mtu(); got != 1500 {
		t.Fatalf("the bridge has an MTU of %d: there is nothing to repair", got)
	}
	links, err := netlink.LinkList()
	if err != nil {
		t.Fatal(err)
	}
	w := newNetworks(cfg)
	defer w.Close()
	if _, _, err := w.taps.poll(links, nil, []raftstate.Assignment{a}, map[string]bool{a.Guest: true}); err != nil {
		t.Fatal(err)
	}
	if got := mtu(); got != 9000 {
		t.Errorf("the bridge has an MTU of %d, its cable one of 9000", got)
	}
}
