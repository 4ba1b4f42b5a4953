package uplink

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Constants and field offsets of an ARP packet for IPv4 over Ethernet (RFC 826).
const (
	arpRequest = 1
	arpReply   = 2
	arpBytes   = 28

	arpOperation  = 6
	arpSender     = 8 // MAC address, then IP address
	arpSenderIP   = 14
	arpTargetIP   = 24
	arpEthernet   = "\x00\x01"
	arpIPv4       = "\x08\x00"
	arpSizes      = "\x06\x04"
	arpFixedBytes = arpOperation
)

// newARPRequest builds an ARP request for an address.
func newARPRequest(mac net.HardwareAddr, from, target netip.Addr) []byte {
	b := make([]byte, arpBytes)
	copy(b, arpEthernet+arpIPv4+arpSizes)
	binary.BigEndian.PutUint16(b[arpOperation:], arpRequest)
	copy(b[arpSender:arpSenderIP], mac)
	copy(b[arpSenderIP:], from.AsSlice())
	copy(b[arpTargetIP:], target.AsSlice())
	return b
}

// isARPReply reports whether a packet is an ARP reply from target.
func isARPReply(b []byte, target netip.Addr) bool {
	return len(b) >= arpBytes && string(b[:arpFixedBytes]) == arpEthernet+arpIPv4+arpSizes &&
		binary.BigEndian.Uint16(b[arpOperation:]) == arpReply && bytes.Equal(b[arpSenderIP:arpSenderIP+4], target.AsSlice())
}

// Ask sends ARP requests for an IPv4 address on a bridge, and reports whether a reply arrived in time. The host needs
// no address there. If it has one, that is the sender address: a request without one looks like an address probe, which
// a machine that is just claiming the address would treat as a conflict.
func Ask(bridge netlink.Link, target netip.Addr, within time.Duration) (bool, error) {
	mac, err := ask(bridge, target, within, nil)
	return mac != nil, err
}

// ask returns the MAC address that replied, or nil. The request is sent by send or, if that is nil, broadcast from the
// bridge. The reply goes to the bridge.
func ask(bridge netlink.Link, target netip.Addr, within time.Duration, send func(request []byte) error) (net.HardwareAddr, error) {
	a := bridge.Attrs()
	if len(a.HardwareAddr) != 6 || !target.Is4() {
		return nil, fmt.Errorf("probe %v through %s: only IPv4 over Ethernet is supported", target, a.Name)
	}
	mac, err := exchange(a.Index, newARPRequest(a.HardwareAddr, ownAddress(bridge, target), target), target, within, send)
	if err != nil {
		return nil, fmt.Errorf("probe %v through %s: %w", target, a.Name, err)
	}
	return mac, nil
}

// ownAddress returns the host's address in target's subnet, or 0.0.0.0 if it has none.
func ownAddress(bridge netlink.Link, target netip.Addr) netip.Addr {
	all, err := netlink.AddrList(bridge, netlink.FAMILY_V4)
	if err != nil {
		return netip.IPv4Unspecified()
	}
	for _, a := range all {
		if own, ok := netip.AddrFromSlice(a.IP.To4()); ok && a.IPNet.Contains(target.AsSlice()) {
			return own
		}
	}
	return netip.IPv4Unspecified()
}

func exchange(index int, request []byte, target netip.Addr, within time.Duration, send func(request []byte) error) (net.HardwareAddr, error) {
	protocol := binary.NativeEndian.Uint16([]byte{unix.ETH_P_ARP >> 8, unix.ETH_P_ARP & 0xff})
	// Without a protocol the socket receives nothing until it is bound, and nothing from other interfaces afterwards.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket (it takes CAP_NET_RAW): %w", err)
	}
	defer unix.Close(fd)
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: index}); err != nil {
		return nil, fmt.Errorf("bind: %w", err)
	}
	if send == nil {
		broadcast := unix.SockaddrLinklayer{Protocol: protocol, Ifindex: index, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}}
		send = func(request []byte) error { return unix.Sendto(fd, request, 0, &broadcast) }
	}
	// A frame may be lost, because a NIC that has just got its carrier briefly drops frames. So the request is sent
	// three times, or once per second if there is more time.
	again, deadline := min(within/3, time.Second), time.Now().Add(within)
	var next time.Time
	b := make([]byte, 64)
	// Read pending packets even after the deadline: the host may have stalled while the reply arrived.
	for late := 0; late < 100; {
		now := time.Now()
		left := deadline.Sub(now)
		if left <= 0 {
			late++
		}
		if next.IsZero() || left > 0 && !now.Before(next) {
			if err := send(request); err != nil {
				return nil, fmt.Errorf("send: %w", err)
			}
			next = now.Add(again)
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, max(0, int(min(left, next.Sub(now)).Milliseconds())+1))
		if err == nil && n == 0 && left <= 0 {
			break
		}
		if err == nil && n > 0 {
			n, _, err = unix.Recvfrom(fd, b, unix.MSG_DONTWAIT)
			if err == nil && isARPReply(b[:n], target) {
				return bytes.Clone(b[arpSender:arpSenderIP]), nil
			}
		}
		if err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN) {
			return nil, fmt.Errorf("receive: %w", err)
		}
	}
	return nil, nil
}
