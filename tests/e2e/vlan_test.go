package e2e

import (
	"encoding/binary"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const vlanGuestMAC = "52:54:00:00:20:01"

// accessPort connects the test's own network namespace to one VLAN of the LAN. It tags frames itself, so the kernel needs no 802.1Q.
type accessPort struct {
	vlan atomic.Uint32

	mu   sync.Mutex
	seen map[guestFrame]int
}

// guestFrame describes a frame of the guest's on the trunk.
type guestFrame struct {
	vlan         uint32 // 0: untagged
	announcement bool
}

func newAccessPort(t *testing.T, vlan uint32) *accessPort {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(name string) *netlink.Tuntap {
		tap := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: name}, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
		must(netlink.LinkAdd(tap))
		t.Cleanup(func() { tap.Fds[0].Close() })
		must(netlink.LinkSetUp(tap))
		return tap
	}
	trunk, access := open("trunk"), open("access")
	lan, err := netlink.LinkByName(string(testbed.LAN))
	must(err)
	must(netlink.LinkSetMaster(trunk, lan))
	must(netlink.AddrAdd(access, &netlink.Addr{IPNet: &net.IPNet{IP: testbed.LAN.Address(200), Mask: net.CIDRMask(24, 32)}}))
	p := &accessPort{seen: map[guestFrame]int{}}
	p.vlan.Store(vlan)
	relay := func(from, to *netlink.Tuntap, change func([]byte) []byte) {
		for b := make([]byte, 2048); ; {
			n, err := from.Fds[0].Read(b)
			if err != nil {
				return
			}
			if f := change(b[:n]); f != nil {
				to.Fds[0].Write(f)
			}
		}
	}
	go relay(access, trunk, func(f []byte) []byte {
		return slices.Insert(f, 12, binary.BigEndian.AppendUint32(nil, 0x8100<<16|p.vlan.Load())...)
	})
	go relay(trunk, access, func(f []byte) []byte {
		var id uint32
		if tag := binary.BigEndian.Uint32(f[12:]); tag>>16 == 0x8100 {
			id, f = tag&0xfff, slices.Delete(f, 12, 16)
		}
		if net.HardwareAddr(f[6:12]).String() == vlanGuestMAC {
			p.mu.Lock()
			p.seen[guestFrame{id, binary.BigEndian.Uint16(f[12:]) == 0x8035}]++
			p.mu.Unlock()
		}
		if id != p.vlan.Load() {
			return nil
		}
		return f
	})
	return p
}

func (p *accessPort) count(f guestFrame) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.seen[f]
}

// A client on a VLAN keeps its connection through a failover, and through changes of the VLAN that it follows.
func TestVLAN(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second})
	port := newAccessPort(t, 20)
	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	s.must("", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "128M", "--cpus", "1", "--disk", "size=16M",
		"--net", "bridge=lan,vlan=20,mac="+vlanGuestMAC, "--cmdline", "ip=10.77.0.10/24", "--start")
	first := s.protected()
	var raw net.Conn
	s.await("the guest answered in its VLAN", func(*console.Guest) bool {
		raw, _ = net.DialTimeout("tcp4", demo.GuestAddress, time.Second)
		return raw != nil
	})
	defer raw.Close()
	s.conn = lincheck.NewConn(raw)
	s.learn("tagged")
	shown := func(g *console.Guest) bool { return slices.Equal(g.IPs(0), []string{"10.77.0.10"}) }
	s.await("the guest's address was known", shown)
	s.must("on lan, VLAN 20; IP 10.77.0.10", "status")

	s.must("", "drill", append(drillOptions, "--probe", "tcp:6379")...)
	s.must("", "clone", "copy", "--bridge", "lan/50")
	if clone, err := stage.Node("w").Client().Guest(t.Context(), "copy"); err != nil || clone.Spec.Nets[0].Network() != "lan/50" {
		t.Fatalf("the clone: %+v, %v", clone, err)
	}
	s.must("", "set", "--mode", "lockstep")
	s.must("", "set", "--add-net", "lan,vlan=40")
	awaitDevices(t, stage)
	follow := func(vlan uint32) {
		t.Helper()
		before := port.count(guestFrame{vlan, true})
		s.must("", "set", "--vlan", "0="+strconv.Itoa(int(vlan)))
		port.vlan.Store(vlan)
		s.await("both processes had the new VLAN, and announced it", func(g *console.Guest) bool {
			return g.State == "protected" && port.count(guestFrame{vlan, true}) > before && !slices.ContainsFunc(g.Processes, func(p console.Process) bool {
				return p.Status == nil || !slices.Equal(p.Status.VLANs, []int{int(vlan), 40})
			})
		})
		s.knows("tagged")
	}
	follow(30)
	old := port.count(guestFrame{20, true}) + port.count(guestFrame{20, false})

	stage.Ignore(first.Primary, true)
	if err := stage.Node(first.Primary).PowerOff(); err != nil {
		t.Fatal(err)
	}
	announced := port.count(guestFrame{30, true})
	s.await("the failover was announced", func(g *console.Guest) bool {
		return g.Primary == first.Replica && port.count(guestFrame{30, true}) > announced
	})
	s.knows("tagged")
	s.await("the new primary knew the guest's address", shown)

	if n := port.count(guestFrame{20, true}) + port.count(guestFrame{20, false}) - old; n > 0 {
		t.Errorf("%d frames went to the former VLAN", n)
	}
	if n := port.count(guestFrame{0, true}) + port.count(guestFrame{0, false}); n > 0 {
		t.Errorf("%d frames left untagged", n)
	}
	s.must("", "set", "--vlan", "0=none")
	s.await("the guest was announced without a tag", func(*console.Guest) bool { return port.count(guestFrame{0, true}) > 0 })
	s.conn = connect(t, stage)
	if got := s.ask("GET", "key").Text; got != "tagged" {
		t.Errorf("an untagged client reads %q", got)
	}
}

// Both processes limit a created or hot-plugged NIC to untagged frames, unless it is a trunk.
func TestNewNICsAreUntagged(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second})
	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	applied := func(filters ...int) {
		t.Helper()
		s.await("both processes applied the filters", func(g *console.Guest) bool {
			return g.State == "protected" && !slices.ContainsFunc(g.Processes, func(p console.Process) bool {
				return p.Status == nil || !slices.Equal(p.Status.VLANs, filters)
			})
		})
	}
	s.must("", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "128M", "--cpus", "1", "--disk", "size=16M",
		"--net", "lan", "--net", "lan/trunk", "--cmdline", "ip=10.77.0.10/24", "--start")
	applied(raftstate.UntaggedOnly, 0)
	s.must("on lan, trunk (all VLANs)", "status")
	s.must("", "set", "--add-net", "lan")
	applied(raftstate.UntaggedOnly, 0, raftstate.UntaggedOnly)
	s.must("", "set", "--vlan", "1=none", "--vlan", "2=trunk")
	applied(raftstate.UntaggedOnly, raftstate.UntaggedOnly, 0)
	s.conn = connect(t, stage)
	s.learn("untagged")
}
