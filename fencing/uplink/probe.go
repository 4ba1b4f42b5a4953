package uplink

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// ProbePrefix is the name prefix of Pollux's probe ports.
const ProbePrefix = "pxp"

// Probe is a bridge port that leads only to this process. Its frames take the same path as guests' frames, through the
// same filters. No other frames reach it. The port disappears when it is closed or the process exits.
type Probe struct {
	link netlink.Link
	tap  *os.File
	// near and far are the MAC addresses between which the probe sends frames to itself.
	near, far net.HardwareAddr
	vlans     bool // the bridge filters VLANs
	vlan      int  // the tag of the probe's frames; 0 if untagged

	mu    sync.Mutex                      // one exchange at a time
	known map[netip.Addr]net.HardwareAddr // MAC addresses of machines that have answered
}

// OpenProbe adds a probe port to a bridge. The bridge keeps its address and its MTU.
func OpenProbe(bridge netlink.Link) (*Probe, error) { return OpenVLANProbe(bridge, 0) }

// OpenVLANProbe is OpenProbe for one VLAN of the bridge; 0 means untagged.
func OpenVLANProbe(bridge netlink.Link, vlan int) (*Probe, error) {
	on := bridge.Attrs()
	name := fmt.Sprintf("%s%d", ProbePrefix, on.Index)
	if vlan != 0 {
		name = fmt.Sprintf("%s%xv%x", ProbePrefix, on.Index, vlan) // at most 15 characters
	}
	tap := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: name},
		Mode:      netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true,
	}
	if err := netlink.LinkAdd(tap); err != nil {
		return nil, fmt.Errorf("create a port for %s: %w", on.Name, err)
	}
	p := &Probe{link: tap, tap: tap.Fds[0], vlan: vlan, known: map[netip.Addr]net.HardwareAddr{}}
	var own net.HardwareAddr
	for _, mac := range []*net.HardwareAddr{&own, &p.near, &p.far} {
		*mac = make(net.HardwareAddr, 6)
		rand.Read(*mac)
		(*mac)[0] = 0xfe // a bridge without a fixed address takes the lowest of its ports'
	}
	if err := p.join(bridge, own); err != nil {
		return nil, errors.Join(fmt.Errorf("put the port %s on %s: %w", tap.Name, on.Name, err), p.Close())
	}
	return p, nil
}

func (p *Probe) join(bridge netlink.Link, own net.HardwareAddr) error {
	if err := netlink.LinkSetHardwareAddr(p.link, own); err != nil {
		return err
	}
	if err := p.FitMTU(bridge.Attrs().MTU); err != nil {
		return err
	}
	const none = 1 // IN6_ADDR_GEN_MODE_NONE: the host has no address there
	if err := netlink.LinkSetIP6AddrGenMode(p.link, none); err != nil && !errors.Is(err, unix.EAFNOSUPPORT) && !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	if err := netlink.LinkSetMaster(p.link, bridge); err != nil {
		return err
	}
	// The port receives frames addressed to it, even its own, but no flooded ones.
	request := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	about := nl.NewIfInfomsg(unix.AF_BRIDGE)
	about.Index = int32(p.link.Attrs().Index)
	request.AddData(about)
	settings := nl.NewRtAttr(unix.IFLA_PROTINFO|unix.NLA_F_NESTED, nil)
	settings.AddRtAttr(nl.IFLA_BRPORT_MODE, []byte{1}) // hairpin
	for _, no := range []int{nl.IFLA_BRPORT_LEARNING, nl.IFLA_BRPORT_UNICAST_FLOOD, nl.IFLA_BRPORT_MCAST_FLOOD, nl.IFLA_BRPORT_BCAST_FLOOD} {
		settings.AddRtAttr(no, []byte{0})
	}
	request.AddData(settings)
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return err
	}
	if p.vlan != 0 {
		if err := SetPortVLAN(p.link, bridge, p.vlan); err != nil {
			return err
		}
	} else if FiltersVLANs(bridge) {
		// The port needs some VLAN. Any will do, because its frames only return to itself.
		p.vlans = true
		if err := netlink.BridgeVlanAdd(p.link, 1, true, true, false, true); err != nil {
			return err
		}
	}
	if err := netlink.NeighSet(&netlink.Neigh{
		LinkIndex: p.link.Attrs().Index, Family: unix.AF_BRIDGE, Flags: netlink.NTF_MASTER, State: netlink.NUD_NOARP, HardwareAddr: p.far,
	}); err != nil {
		return err
	}
	return netlink.LinkSetUp(p.link)
}

// Index returns the port's interface index.
func (p *Probe) Index() int { return p.link.Attrs().Index }

// FitMTU gives the port the MTU of the others, because a bridge takes the smallest MTU of its ports as its own.
func (p *Probe) FitMTU(mtu int) error {
	if p.link.Attrs().MTU == mtu {
		return nil
	}
	if err := netlink.LinkSetMTU(p.link, mtu); err != nil {
		return fmt.Errorf("give %s an MTU of %d: %w", p.link.Attrs().Name, mtu, err)
	}
	p.link.Attrs().MTU = mtu
	return nil
}

// Close removes the port.
func (p *Probe) Close() error { return p.tap.Close() }

// Ask is like the function Ask, but uses the path of a guest's frames: the request comes from this port, and goes to
// the machine that has answered the host. hostOnly is true if that machine answers the host, but not this port.
func (p *Probe) Ask(bridge netlink.Link, target netip.Addr, within time.Duration) (answered, hostOnly bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.vlan != 0 {
		answered, err = p.askInVLAN(target, within)
		return answered, false, err
	}
	for range 3 { // another machine may take the address over meanwhile
		before := p.known[target]
		if before != nil {
			mac, err := ask(bridge, target, within, func(request []byte) error {
				head := append(append(bytes.Clone(before), bridge.Attrs().HardwareAddr...), 0, 0)
				binary.BigEndian.PutUint16(head[12:], unix.ETH_P_ARP)
				_, err := p.tap.Write(append(head, request...))
				return err
			})
			if mac != nil || err != nil {
				return mac != nil, false, err
			}
		}
		mac, err := ask(bridge, target, within, nil)
		switch {
		case mac == nil:
			delete(p.known, target)
			return false, false, err
		case p.vlans: // the guests' VLANs may differ from the host's
			return true, false, nil
		case bytes.Equal(mac, before):
			return false, true, nil
		}
		p.known[target] = mac
	}
	return false, true, nil
}

// Traffic is a kind of frame that hosts filter separately.
type Traffic string

const (
	ARP  Traffic = "ARP"
	IPv4 Traffic = "IPv4"
	IPv6 Traffic = "IPv6"
)

// Dropped sends a frame of each kind across the bridge and back. It returns the kinds that did not arrive in time, in
// the order ARP, IPv4, IPv6. from and to are IPv4 addresses from SampleAddresses.
func (p *Probe) Dropped(from, to netip.Addr, within time.Duration) ([]Traffic, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	nonce := make([]byte, 8) // distinguishes these frames from earlier ones
	rand.Read(nonce)
	missing := []Traffic{ARP, IPv4, IPv6}
	for _, kind := range missing {
		if _, err := p.tap.Write(p.tagged(frame(kind, p.near, p.far, from, to, nonce))); err != nil {
			return nil, fmt.Errorf("send over %s: %w", p.link.Attrs().Name, err)
		}
	}
	b := make([]byte, 2048)
	// The timeout is split into parts that count only while this code runs, so that a stalled host is not mistaken for
	// one that drops frames.
	const parts, maxFrames = 10, 1000 // few other frames arrive, because the port's address is secret
	for part, frames := 0, 0; len(missing) > 0 && frames < maxFrames; frames++ {
		if err := p.tap.SetReadDeadline(time.Now().Add(within / parts)); err != nil {
			return nil, err
		}
		n, err := p.tap.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if part++; part == parts {
				return missing, nil
			}
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("receive from %s: %w", p.link.Attrs().Name, err)
		}
		got := p.untagged(b[:n])
		for i, kind := range missing {
			if len(got) >= 14 && binary.BigEndian.Uint16(got[12:]) == etherType[kind] && bytes.HasSuffix(got, nonce) {
				missing = append(missing[:i:i], missing[i+1:]...)
				break
			}
		}
	}
	return missing, nil
}

// SampleAddresses returns two addresses that machines behind a bridge could have, so that filters treat them alike.
// They are in the host's subnet on that bridge, or else in that of the known machine, or else in the documentation
// range (RFC 5737).
func SampleAddresses(bridge netlink.Link, known netip.Addr) (from, to netip.Addr) {
	network := netip.MustParsePrefix("192.0.2.0/24")
	if known.Is4() {
		network = netip.PrefixFrom(known, 24)
	}
	own, err := netlink.AddrList(bridge, netlink.FAMILY_V4)
	if err == nil && len(own) > 0 {
		if a, ok := netip.AddrFromSlice(own[0].IP.To4()); ok {
			ones, _ := own[0].Mask.Size()
			if known = a; ones <= 29 { // a smaller subnet has no space for two more
				network = netip.PrefixFrom(a, ones)
			}
		}
	}
	to = network.Masked().Addr()
	for range 2 {
		from, to = to, to.Next()
		if to == known {
			to = to.Next()
		}
	}
	return from, to
}

var etherType = map[Traffic]uint16{ARP: unix.ETH_P_ARP, IPv4: unix.ETH_P_IP, IPv6: unix.ETH_P_IPV6}

// frame builds a frame that ends with nonce: an ARP request, or a datagram to the discard port.
func frame(kind Traffic, near, far net.HardwareAddr, from, to netip.Addr, nonce []byte) []byte {
	const discard = 9
	b := append(append(bytes.Clone(far), near...), 0, 0)
	binary.BigEndian.PutUint16(b[12:], etherType[kind])
	udp := make([]byte, 8, 8+len(nonce))
	binary.BigEndian.PutUint16(udp, discard)
	binary.BigEndian.PutUint16(udp[2:], discard)
	binary.BigEndian.PutUint16(udp[4:], uint16(len(udp)+len(nonce)))
	udp = append(udp, nonce...)
	switch kind {
	case ARP:
		return append(append(b, newARPRequest(near, from, to)...), nonce...)
	case IPv4: // without a UDP checksum, which IPv4 permits
		head := make([]byte, 20)
		head[0], head[8], head[9] = 0x45, 1, unix.IPPROTO_UDP // TTL 1
		binary.BigEndian.PutUint16(head[2:], uint16(len(head)+len(udp)))
		copy(head[12:], from.AsSlice())
		copy(head[16:], to.AsSlice())
		binary.BigEndian.PutUint16(head[10:], checksum(head))
		return append(append(b, head...), udp...)
	default:
		head := make([]byte, 40)
		head[0], head[6], head[7] = 0x60, unix.IPPROTO_UDP, 1
		binary.BigEndian.PutUint16(head[4:], uint16(len(udp)))
		copy(head[8:], linkLocal(near))
		copy(head[24:], linkLocal(far))
		sums := append(bytes.Clone(head[8:40]), 0, 0, 0, byte(len(udp)), 0, 0, 0, unix.IPPROTO_UDP)
		binary.BigEndian.PutUint16(udp[6:], checksum(append(sums, udp...)))
		return append(append(b, head...), udp...)
	}
}

// linkLocal returns the IPv6 link-local address for a MAC address (RFC 4291, appendix A).
func linkLocal(mac net.HardwareAddr) []byte {
	return []byte{0xfe, 0x80, 0, 0, 0, 0, 0, 0, mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]}
}

// checksum returns the Internet checksum (RFC 1071) of an even number of bytes.
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
