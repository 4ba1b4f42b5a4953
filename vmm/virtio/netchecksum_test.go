package virtio

import (
	"bytes"
	"encoding/binary"
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
	"github.com/pollux-ha/pollux/vmm/tap"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

// datagram returns a UDP frame with its header, whose checksum is left to be computed when it is needed.
func datagram(version int, tag string, port uint16, data string) []byte {
	be := binary.BigEndian
	length := uint16(netio.UDPHeader + len(data))
	ip, ether, addresses := make([]byte, 20), "\x08\x00", 12
	if version == 6 {
		ip, ether, addresses = make([]byte, 40), "\x86\xdd", 8
	}
	ip[0] = byte(version<<4 | 5)
	for i := addresses; i < len(ip); i++ {
		ip[i] = byte(i * 7)
	}
	udp := be.AppendUint16(be.AppendUint16(nil, 67), port)
	udp = be.AppendUint16(be.AppendUint16(udp, length), sum(uint32(unix.IPPROTO_UDP)+uint32(length), ip[addresses:]))
	p := append([]byte("\x52\x54\x00\x01\x02\x03\x52\x54\x00\x01\x02\x04"+tag+ether), ip...)
	f := taptest.Frame(append(append(p, udp...), data...))
	h := netio.Header{Flags: netio.NeedsChecksum, CsumStart: uint16(len(p)), CsumOffset: netio.UDPChecksum}
	h.Put(f)
	return f
}

// What a client or a server of DHCP reads has its checksum; all else stays as it is.
func TestChecksumOfDHCP(t *testing.T) {
	for _, c := range []struct {
		version int
		tag     string
		port    uint16
		data    string
		whole   bool
	}{
		{4, "", 68, "an offer", true}, {4, "", 68, "of odd length", true}, {4, "", 67, "a discover", true}, {4, "\x81\x00\x00\x05", 68, "tagged", true},
		{6, "", 546, "an advertisement", true}, {6, "", 547, "a solicitation", true}, {4, "", 68, "", true},
		{4, "", 53, "a query", false}, {6, "", 5353, "a name", false},
	} {
		f := datagram(c.version, c.tag, c.port, c.data)
		before, h := bytes.Clone(f), netio.ParseHeader(f)
		if err := h.Normalize(f, 1); err != nil {
			t.Fatal(err)
		}
		start := netio.HeaderBytes + int(h.CsumStart)
		h.FinishChecksum(f)
		if !c.whole {
			if h != netio.ParseHeader(before) || !bytes.Equal(f, before) {
				t.Errorf("port %d was touched", c.port)
			}
			continue
		}
		pseudo := binary.BigEndian.Uint16(before[start+netio.UDPChecksum:])
		rest := bytes.Clone(f[start:])
		if got := sum(uint32(pseudo), rest); got != 0xffff || h != (netio.Header{Flags: netio.DataValid}) {
			t.Errorf("port %d, %q: the sum is %#x, the header %+v", c.port, c.data, got, h)
		}
	}
	// A sum of 0 is written as its other form: 0 means that there is none.
	f := datagram(4, "", 68, "\x00\x00")
	h := netio.ParseHeader(f)
	rest := f[netio.HeaderBytes+int(h.CsumStart):]
	binary.BigEndian.PutUint16(rest[netio.UDPHeader:], ^sum(0, rest))
	if h.FinishChecksum(f); binary.BigEndian.Uint16(rest[netio.UDPChecksum:]) != 0xffff {
		t.Errorf("a checksum of %#x", binary.BigEndian.Uint16(rest[netio.UDPChecksum:]))
	}
}

// A DHCP server on the same host answers a guest, whose client reads raw frames and believes the checksum in them.
func TestDHCPAnswer(t *testing.T) {
	for name, features := range map[string]uint64{"offloads": everything, "no offloads": netMAC} {
		t.Run(name, func(t *testing.T) {
			world(t)
			p, l := openTap(t, "dhcp0", tap.Options{Queues: 2})
			server, client := net.IPv4(10, 77, 0, 1), net.IPv4(10, 77, 0, 2)
			if err := netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: server, Mask: net.CIDRMask(24, 32)}}); err != nil {
				t.Fatal(err)
			}
			if err := netlink.NeighSet(&netlink.Neigh{LinkIndex: l.Attrs().Index, State: netlink.NUD_PERMANENT, IP: client, HardwareAddr: testMAC}); err != nil {
				t.Fatal(err)
			}
			s, err := net.ListenUDP("udp4", &net.UDPAddr{IP: server, Port: 67})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			c := newNICGuest(t, p, features, 20)
			if _, err := s.WriteTo([]byte("an offer of an address"), &net.UDPAddr{IP: client, Port: 68}); err != nil {
				t.Fatal(err)
			}
			for end := time.Now().Add(platformtest.Timeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
				c.RunPolls()
				for _, u := range c.d.Queues[netRX].Take() {
					ip := c.d.Get(c.bufs[u.ID], uint64(u.Len))[netio.HeaderBytes+netio.FrameMin:]
					if ip[0] != 0x45 || ip[9] != unix.IPPROTO_UDP {
						continue
					}
					udp := ip[20:binary.BigEndian.Uint16(ip[2:])]
					if got := sum(uint32(unix.IPPROTO_UDP)+uint32(len(udp)), append(bytes.Clone(ip[12:20]), udp...)); got != 0xffff {
						t.Errorf("the answer's UDP checksum is wrong in the guest: %#x", binary.BigEndian.Uint16(udp[netio.UDPChecksum:]))
					}
					return
				}
			}
			t.Fatal("no answer")
		})
	}
}
