package uplink

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

func TestFind(t *testing.T) {
	const on, off = unix.IFF_UP | unix.IFF_RUNNING | unix.IFF_LOWER_UP, unix.IFF_UP
	attrs := func(name string, index, master int, flags uint32) netlink.LinkAttrs {
		return netlink.LinkAttrs{Name: name, Index: index, MasterIndex: master, RawFlags: flags}
	}
	br0 := &netlink.Bridge{LinkAttrs: attrs("br0", 1, 0, on)}
	tap := &netlink.Tuntap{LinkAttrs: attrs("px0", 2, 1, on)}
	container := &netlink.Veth{LinkAttrs: attrs("veth0", 3, 1, on)}
	eth := func(master int, flags uint32) netlink.Link {
		return &netlink.Device{LinkAttrs: attrs("eth0", 4, master, flags)}
	}
	bond := func(flags uint32) netlink.Link { return &netlink.Bond{LinkAttrs: attrs("bond0", 5, 1, flags)} }
	for name, c := range map[string]struct {
		links []netlink.Link
		cut   string
	}{
		"no bridge":                    {[]netlink.Link{eth(0, on)}, "there is no such bridge"},
		"is down":                      {[]netlink.Link{&netlink.Bridge{LinkAttrs: attrs("br0", 1, 0, 0)}, eth(1, on)}, "the bridge is down"},
		"guests alone":                 {[]netlink.Link{br0, tap, eth(9, on)}, "the bridge has no uplink"},
		"a cable":                      {[]netlink.Link{br0, tap, eth(1, on)}, ""},
		"without a carrier":            {[]netlink.Link{br0, tap, eth(1, off)}, "no carrier on eth0"},
		"a container is no way out":    {[]netlink.Link{br0, container, eth(1, off)}, "no carrier on eth0"},
		"one of two":                   {[]netlink.Link{br0, eth(1, off), bond(on)}, ""},
		"neither":                      {[]netlink.Link{br0, eth(1, off), bond(off)}, "no carrier on eth0, bond0"},
		"this host is a container":     {[]netlink.Link{br0, container, tap}, ""},
		"clients of our own":           {[]netlink.Link{br0, &netlink.Veth{LinkAttrs: attrs(ClientPrefix+"0", 3, 1, on)}}, "the bridge has no uplink"},
		"a port that waits for 802.1X": {[]netlink.Link{br0, eth(1, unix.IFF_UP|unix.IFF_LOWER_UP)}, "no carrier on eth0"},
	} {
		if got := Find(c.links, "br0").DownReason(); got != c.cut {
			t.Errorf("%s: %q, expected %q", name, got, c.cut)
		}
	}
}

func TestACableThatWaits(t *testing.T) {
	b := Bridge{Ports: []Port{{"eth0", 4, true}, {"eth1", 5, true}, {"eth2", 6, false}}}
	for name, c := range map[string]struct {
		eth0, eth1 State
		why        string
	}{
		"both forward":           {Forwarding, Forwarding, ""},
		"two ways, one of which": {Blocking, Forwarding, ""},
		"only just plugged in":   {Disabled, Blocking, ""},
		"the host has booted":    {Listening, Learning, "is not forwarding on eth1 yet"},
		"a loop elsewhere":       {Listening, Blocking, "blocks eth1"},
	} {
		if got := b.STPReason(map[int]State{4: c.eth0, 5: c.eth1}); (got == "") != (c.why == "") || !strings.Contains(got, c.why) {
			t.Errorf("%s: %q, expected %q", name, got, c.why)
		}
	}
	if got := (Bridge{}).STPReason(nil); got != "" {
		t.Errorf("no cable at all: %q", got)
	}
}

// A real bridge, with a cable to a machine that has the address that is asked for.
func TestABridgeAndItsGateway(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes network namespaces")
	}
	runtime.LockOSThread() // not unlocked: the thread ends with the test, and its namespace with it
	gateway, err := netns.New()
	if err != nil {
		t.Skipf("needs network namespaces: %v", err)
	}
	defer gateway.Close()
	host, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}); err != nil {
		t.Skipf("needs bridges: %v", err)
	}
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "gw0", PeerNamespace: netlink.NsFd(gateway)}))
	find := func(name string) netlink.Link {
		t.Helper()
		l, err := netlink.LinkByName(name)
		must(err)
		return l
	}
	must(netlink.LinkSetMaster(find("eth0"), find("br0")))
	must(netlink.LinkSetUp(find("eth0")))
	must(netlink.LinkSetUp(find("br0")))
	// there does something at the other end of the cable.
	there := func(f func()) {
		must(netns.Set(gateway))
		f()
		must(netns.Set(host))
	}
	cut := func(want string) netlink.Link {
		t.Helper()
		for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) { // the kernel takes note of a carrier when it likes
			links, err := Links()
			must(err)
			b := Find(links, "br0")
			if b.DownReason() == want {
				return b.Link
			}
			if time.Now().After(deadline) {
				t.Fatalf("%q, expected %q", b.DownReason(), want)
			}
		}
	}
	cut("no carrier on eth0")
	there(func() {
		must(netlink.LinkSetUp(find("gw0")))
		a, err := netlink.ParseAddr("10.9.0.1/24")
		must(err)
		must(netlink.AddrAdd(find("gw0"), a))
	})
	br := cut("")
	ask := func(whose string, want bool, within time.Duration) {
		t.Helper()
		if got, err := Ask(br, netip.MustParseAddr(whose), within); err != nil || got != want {
			t.Errorf("%s answers: %v %v, expected %v", whose, got, err, want)
		}
	}
	ask("10.9.0.1", true, 20*time.Second) // from no address
	ask("10.9.0.2", false, 50*time.Millisecond)
	own, err := netlink.ParseAddr("10.9.0.7/24")
	must(err)
	must(netlink.AddrAdd(br, own))
	if got := ownAddress(br, netip.MustParseAddr("10.9.0.1")); got.String() != "10.9.0.7" {
		t.Errorf("it asks as %v", got)
	}
	ask("10.9.0.1", true, 20*time.Second)
	if _, err := Ask(br, netip.MustParseAddr("fe80::1"), time.Second); err == nil {
		t.Error("asked for an address of IPv6")
	}
	there(func() { must(netlink.LinkSetDown(find("gw0"))) })
	cut("no carrier on eth0")
}

// What other hosts send is not an answer.
func TestAnswers(t *testing.T) {
	whose := netip.MustParseAddr("10.9.0.1")
	question := newARPRequest([]byte{2, 0, 0, 0, 0, 1}, whose, netip.MustParseAddr("10.9.0.7"))
	if isARPReply(question, whose) {
		t.Error("a question")
	}
	answer := bytes.Clone(question)
	answer[arpOperation+1] = arpReply
	if !isARPReply(answer, whose) || !isARPReply(append(bytes.Clone(answer), make([]byte, 18)...), whose) {
		t.Error("the answer is none")
	}
	for n := range answer {
		if isARPReply(answer[:n], whose) {
			t.Errorf("%d bytes of an answer", n)
		}
		other := bytes.Clone(answer)
		other[n] ^= 0x10
		if significant := n < arpSender || n >= arpSenderIP && n < arpSenderIP+4; isARPReply(other, whose) == significant {
			t.Errorf("with another byte %d: %v", n, !significant)
		}
	}
}

// A question that is lost on its way is asked again.
func TestALostQuestionIsAskedAgain(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: opens packet sockets")
	}
	lo, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	whose, mac := netip.MustParseAddr("10.9.0.1"), net.HardwareAddr{2, 0, 0, 0, 0, 1}
	answer := newARPRequest(mac, whose, netip.MustParseAddr("10.9.0.7"))
	answer[arpOperation+1] = arpReply
	protocol := binary.NativeEndian.Uint16([]byte{unix.ETH_P_ARP >> 8, unix.ETH_P_ARP & 0xff})
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Skipf("needs packet sockets: %v", err)
	}
	defer unix.Close(fd)
	asked := 0
	got, err := exchange(lo.Index, nil, whose, 3*time.Second, func([]byte) error {
		if asked++; asked < 3 {
			return nil // lost
		}
		return unix.Sendto(fd, answer, 0, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: lo.Index, Halen: 6})
	})
	if err != nil || !bytes.Equal(got, mac) || asked != 3 {
		t.Errorf("%v %v after %d questions, expected %v after 3", got, err, asked, mac)
	}
}
