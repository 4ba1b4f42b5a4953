package paircheck

import (
	"net"
	"net/netip"
	"os"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/internal/netns"
)

// Clients reach who is behind the bridge, and the bridge stays as it is.
func TestPlug(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes network namespaces")
	}
	host, err := netns.New("a host")
	if err != nil {
		t.Skipf("needs network namespaces: %v", err)
	}
	defer host.Close()
	const cable = "f4:02:70:00:00:01"
	guest := netip.MustParseAddr("169.254.7.7")
	if err := host.Do(func() error {
		mac, err := net.ParseMAC(cable)
		if err != nil {
			return err
		}
		if err := netns.AddBridge("br0"); err != nil {
			return err
		}
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		return netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", MTU: 9000, HardwareAddr: mac, MasterIndex: br.Attrs().Index}, PeerName: "switch"})
	}); err != nil {
		t.Skipf("needs bridges: %v", err)
	}
	var l *lan
	if err := host.Do(func() (err error) {
		l, err = newLAN("br0")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if !l.clients.IsLinkLocalUnicast() || !l.guest.IsLinkLocalUnicast() || l.clients == l.guest {
		t.Errorf("the clients have %v, the guest is to have %v", l.clients, l.guest)
	}
	l.guest = guest
	var server net.Listener
	if err := host.Do(func() error {
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		if b := br.Attrs(); b.HardwareAddr.String() != cable || b.MTU != 9000 {
			t.Errorf("the bridge has the address %v and an MTU of %d", b.HardwareAddr, b.MTU)
		}
		address, err := netlink.ParseAddr(l.guestAddress())
		if err == nil {
			err = netlink.AddrAdd(br, address)
		}
		if err != nil {
			return err
		}
		server, err = net.Listen("tcp4", netip.AddrPortFrom(guest, redisPort).String())
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	c, err := l.dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if err := host.Do(func() error {
		l.close()
		if _, err := netlink.LinkByName(l.vethName); err == nil {
			t.Error("the cable is still there")
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// An address in use is not taken, and a network in which every address answers is reported.
func TestFreeAddress(t *testing.T) {
	var first netip.Addr
	a, err := freeAddress(func(a netip.Addr) (bool, error) {
		if !first.IsValid() {
			first = a
		}
		return a == first, nil
	}, netip.Addr{})
	if err != nil || a == first || !netip.MustParsePrefix("169.254.0.0/16").Contains(a) {
		t.Errorf("%v was chosen, and %v is in use: %v", a, first, err)
	}
	if _, err := freeAddress(func(netip.Addr) (bool, error) { return true, nil }, netip.Addr{}); err == nil {
		t.Error("an address in use was chosen")
	}
}
