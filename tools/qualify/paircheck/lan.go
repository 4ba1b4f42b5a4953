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
	ns            *netns.Namespace
	cable         string // the veth end on the bridge
	clients, host netip.Addr
}

const (
	inside = "lan0"
	// Addresses are link-local (RFC 3927), so they conflict with no site's address plan. Each is probed before it is
	// used.
	prefixBits = 16
	askTime    = 300 * time.Millisecond
	askTries   = 20
	redisPort  = 6379
)

// newLAN creates the namespace and connects it to bridge.
func plug(bridge string) (_ *lan, err error) {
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
	l.cable = uplink.VisitorPrefix + hex.EncodeToString(b[:])
	// Unless they are set explicitly, a bridge takes the lowest MAC address and the lowest MTU of its ports. The veth
	// must change neither.
	a := netlink.NewLinkAttrs()
	a.Name, a.MTU, a.HardwareAddr = l.cable, br.Attrs().MTU, append(net.HardwareAddr{0xfe}, b[:]...)
	veth := &netlink.Veth{LinkAttrs: a, PeerName: inside, PeerNamespace: netlink.NsFd(l.ns.FD)}
	if err = netlink.LinkAdd(veth); err != nil {
		return nil, fmt.Errorf("create a veth pair for the bridge %s: %w", bridge, err)
	}
	if err = errors.Join(netlink.LinkSetMaster(veth, br), netlink.LinkSetUp(veth)); err != nil {
		return nil, fmt.Errorf("attach a veth interface to the bridge %s: %w", bridge, err)
	}
	if err = l.ns.Do(l.settle); err != nil {
		return nil, fmt.Errorf("assign the clients an address on the bridge %s: %w", bridge, err)
	}
	return l, nil
}

// assignAddresses finds unused addresses for the clients and the guest, and configures the clients' one. It runs inside
// the namespace.
func (l *lan) settle() error {
	card, err := netlink.LinkByName(inside)
	if err == nil {
		err = netlink.LinkSetUp(card)
	}
	if err != nil {
		return err
	}
	for _, a := range []*netip.Addr{&l.clients, &l.host} {
		if *a, err = free(func(a netip.Addr) (bool, error) { return uplink.Ask(card, a, askTime) }, l.clients); err != nil {
			return err
		}
	}
	return netlink.AddrAdd(card, &netlink.Addr{IPNet: &net.IPNet{IP: l.clients.AsSlice(), Mask: net.CIDRMask(prefixBits, 32)}})
}

// freeAddress picks a random unused address other than except.
func free(taken func(netip.Addr) (bool, error), but netip.Addr) (netip.Addr, error) {
	for range askTries {
		var b [2]byte
		rand.Read(b[:])
		// The first and the last 256 addresses are reserved.
		n := 256 + binary.LittleEndian.Uint16(b[:])%(1<<16-512)
		a := netip.AddrFrom4([4]byte{169, 254, byte(n >> 8), byte(n)})
		if a == but {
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
	return netip.Addr{}, fmt.Errorf("all %d link-local addresses tried appear to be in use: a router or switch replies for every address", askTries)
}

// guestAddress returns the guest's address with its prefix length.
func (l *lan) guestAddress() string { return netip.PrefixFrom(l.host, prefixBits).String() }

// dial opens a connection to the guest.
func (l *lan) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	return l.ns.Dial(ctx, "tcp4", netip.AddrPortFrom(l.host, redisPort).String())
}

const dialTime = 10 * time.Second

func (l *lan) close() {
	if cable, err := netlink.LinkByName(l.cable); err == nil {
		// Otherwise it would stay until the namespace's last connection is gone.
		_ = netlink.LinkDel(cable)
	}
	l.ns.Close()
}
