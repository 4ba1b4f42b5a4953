package paircheck

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/internal/netns"
)

// lan is the clients' network: a network namespace of this process with a veth pair to the guest's bridge. The kernel
// removes it when the process exits.
type lan struct {
	ns             *netns.Namespace
	vethName       string // the veth end on the bridge
	clients, guest netip.Addr
}

const (
	clientInterface = "lan0"
	// Addresses are link-local (RFC 3927), so they conflict with no site's address plan. Each is probed before it is
	// used.
	prefixBits      = 16
	probeTimeout    = 300 * time.Millisecond
	maxAddressTries = 20
	redisPort       = 6379
)

// newLAN creates the namespace and connects it to bridge.
func newLAN(bridge string) (_ *lan, err error) {
	br, err := netlink.LinkByName(bridge)
	if err != nil {
		return nil, fmt.Errorf("find the bridge %s: %w", bridge, err)
	}
	l := &lan{}
	if l.ns, err = netns.New("the test clients"); err != nil {
		return nil, fmt.Errorf("%w; this requires root", err)
	}
	defer func() {
		if err != nil {
			l.close()
		}
	}()
	var b [5]byte
	rand.Read(b[:])
	l.vethName = uplink.ClientPrefix + hex.EncodeToString(b[:])
	// Unless they are set explicitly, a bridge takes the lowest MAC address and the lowest MTU of its ports. The veth
	// must change neither.
	a := netlink.NewLinkAttrs()
	a.Name, a.MTU, a.HardwareAddr = l.vethName, br.Attrs().MTU, append(net.HardwareAddr{0xfe}, b[:]...)
	veth := &netlink.Veth{LinkAttrs: a, PeerName: clientInterface, PeerNamespace: netlink.NsFd(l.ns.FD)}
	if err = netlink.LinkAdd(veth); err != nil {
		return nil, fmt.Errorf("create a veth pair for the bridge %s: %w", bridge, err)
	}
	if err = errors.Join(netlink.LinkSetMaster(veth, br), netlink.LinkSetUp(veth)); err != nil {
		return nil, fmt.Errorf("attach a veth interface to the bridge %s: %w", bridge, err)
	}
	if err = l.ns.Do(l.assignAddresses); err != nil {
		return nil, fmt.Errorf("assign the clients an address on the bridge %s: %w", bridge, err)
	}
	return l, nil
}

// assignAddresses finds unused addresses for the clients and the guest, and configures the clients' one. It runs inside
// the namespace.
func (l *lan) assignAddresses() error {
	link, err := netlink.LinkByName(clientInterface)
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	if err != nil {
		return err
	}
	for _, a := range []*netip.Addr{&l.clients, &l.guest} {
		if *a, err = freeAddress(func(a netip.Addr) (bool, error) { return uplink.Ask(link, a, probeTimeout) }, l.clients); err != nil {
			return err
		}
	}
	return netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: l.clients.AsSlice(), Mask: net.CIDRMask(prefixBits, 32)}})
}

// freeAddress picks a random unused address other than except.
func freeAddress(taken func(netip.Addr) (bool, error), except netip.Addr) (netip.Addr, error) {
	for range maxAddressTries {
		var b [2]byte
		rand.Read(b[:])
		// The first and the last 256 addresses are reserved.
		n := 256 + binary.LittleEndian.Uint16(b[:])%(1<<16-512)
		a := netip.AddrFrom4([4]byte{169, 254, byte(n >> 8), byte(n)})
		if a == except {
			continue
		}
		is, err := taken(a)
		if err != nil {
			return a, err
		}
		if !is {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("all %d link-local addresses tried appear to be in use: a router or switch replies for every address", maxAddressTries)
}

// guestAddress returns the guest's address with its prefix length.
func (l *lan) guestAddress() string { return netip.PrefixFrom(l.guest, prefixBits).String() }

// dial opens a connection to the guest.
func (l *lan) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return l.ns.Dial(ctx, "tcp4", netip.AddrPortFrom(l.guest, redisPort).String())
}

const dialTimeout = 10 * time.Second

func (l *lan) close() {
	if veth, err := netlink.LinkByName(l.vethName); err == nil {
		// Otherwise it would stay until the namespace's last connection is gone.
		_ = netlink.LinkDel(veth)
	}
	l.ns.Close()
}
