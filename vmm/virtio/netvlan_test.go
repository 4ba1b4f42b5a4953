package virtio

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
	"github.com/pollux-ha/pollux/vmm/tap"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

const broadcast = "\xff\xff\xff\xff\xff\xff"

const arp, own, other, priority = "\x08\x06", "\x81\x00\x00\x14", "\x81\x00\x00\x1e", "\x81\x00\xa0\x00"

// tagCase gives a frame's tags, and those with which it is sent and received; "-": dropped.
type tagCase struct{ name, tags, sent, received string }

func TestUntaggedPort(t *testing.T) {
	checkTags(t, netio.UntaggedOnly, []tagCase{
		{"untagged", "", "", ""},
		{"a VLAN", other, "-", "-"},
		{"a priority tag", priority, priority, ""},
		{"a priority tag around a VLAN", priority + other, "-", "-"},
		{"802.1ad", "\x88\xa8\x00\x14", "-", "-"},
		{"QinQ of older switches", "\x91\x00\x00\x1e", "-", "-"},
	})
}

func TestTrunkPort(t *testing.T) {
	checkTags(t, 0, []tagCase{{"untagged", "", "", ""}, {"a VLAN", other, other, other}})
}

func TestAccessPort(t *testing.T) {
	checkTags(t, 20, []tagCase{
		{"untagged", "", own, "-"},
		{"its VLAN", own, "-", ""},
		{"its VLAN with a priority", "\x81\x00\xa0\x14", "-", ""},
		{"another VLAN", other, "-", "-"},
		{"a priority tag", priority, "\x81\x00\xa0\x14", "-"},
		{"a priority tag around another VLAN", priority + other, "-", "-"},
		{"its VLAN around another", own + other, "-", "-"},
		{"its VLAN around 802.1ad", own + "\x88\xa8\x00\x1e", "-", "-"},
		{"802.1ad", "\x88\xa8\x00\x14", "-", "-"},
		{"802.1ad with ID 0", "\x88\xa8\x00\x00", "-", "-"},
		{"QinQ of older switches", "\x91\x00\x00\x1e", "-", "-"},
	})
}

func checkTags(t *testing.T, vlan uint16, cases []tagCase) {
	r := newRigWith(t, 1, taptest.New(t, 1), netio.Config{VLAN: vlan})
	for _, c := range cases {
		frame := taptest.Frame(ethernet(broadcast, c.tags+arp))
		want := func(tags string) []byte {
			if tags == "-" {
				return nil
			}
			return taptest.Frame(ethernet(broadcast, tags+arp))
		}
		emitted := bytes.Clone(frame)
		if err := r.net.Emit(emitted); err != nil || !bytes.Equal(emitted, frame) {
			t.Errorf("%s: Emit has failed or changed the frame: %v", c.name, err)
		}
		p := make([]byte, 2000)
		if n, _ := unix.Read(r.wire, p); !bytes.Equal(p[:max(n, 0)], want(c.sent)) {
			t.Errorf("%s: sent as % x", c.name, p[:max(n, 0)])
		}
		if got := r.net.prepareReceived(0, frame); !bytes.Equal(got, want(c.received)) {
			t.Errorf("%s: received as % x", c.name, got)
		}
	}
	for _, tags := range []string{own, priority} {
		whole := taptest.Frame(ethernet(broadcast, tags+arp))
		for n := range len(whole) {
			_ = r.net.Emit(whole[:n]) // must not panic
			r.net.prepareReceived(0, bytes.Clone(whole[:n]))
		}
	}
}

// Offloaded TCP crosses a real bridge between two NICs of one VLAN, whole or segmented by the kernel.
func TestOffloadsInAVLAN(t *testing.T) {
	for name, features := range map[string]uint64{"whole": everything, "segmented": everything &^ netGuestOffloads} {
		t.Run(name, func(t *testing.T) {
			world(t)
			br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0", Flags: net.FlagUp}}
			if err := netlink.LinkAdd(br); err != nil {
				t.Skipf("needs bridges: %v", err)
			}
			port := func(name string, features uint64) *nicGuest {
				p, l := openTap(t, name, tap.Options{})
				if err := netlink.LinkSetMaster(l, br); err != nil {
					t.Fatal(err)
				}
				c := newNICGuest(t, p, features, 200)
				c.net.SetVLAN(20)
				return c
			}
			from, to := port("near", everything), port("far", features)
			data := make([]byte, 60000)
			for i := range data {
				data[i] = byte(i * 7 >> 3)
			}
			talk := conversation{from: testMAC, to: net.HardwareAddr{2, 0, 0, 0, 0, 9}, guest: [4]byte{10, 0, 0, 2}, far: [4]byte{10, 0, 0, 9}, port: 80}
			from.net.SetVLAN(30)
			from.send(t, withChecksum, talk.packet(flagACK, []byte("for another VLAN")))
			from.net.SetVLAN(20)
			from.send(t, withSegments, talk.packet(flagACK|flagPSH, data))
			var got []byte
			for end := time.Now().Add(platformtest.Timeout); len(got) < len(data) && time.Now().Before(end); {
				f := to.next(t)
				h, ip := netio.ParseHeader(f), f[netio.HeaderBytes+netio.FrameMin:]
				tcp := ip[20:binary.BigEndian.Uint16(ip[2:])]
				if h.Flags&netio.NeedsChecksum != 0 && (h.CsumStart != 34 || h.Length != 54) {
					t.Fatalf("header %+v", h)
				}
				if h.Flags&netio.NeedsChecksum == 0 && sum(uint32(pseudo(ip, len(tcp))), tcp) != 0xffff {
					t.Fatalf("a wrong checksum: % x", ip[:40])
				}
				if whole := len(tcp) > netio.TCPHeaderMin+1400; whole != (name == "whole") {
					t.Fatalf("a segment of %d bytes", len(tcp))
				}
				got = append(got, tcp[netio.TCPHeaderMin:]...)
			}
			if !bytes.Equal(got, data) {
				t.Error("other bytes arrived")
			}
			if got := from.net.Addresses(); !slices.Equal(got, []netip.Addr{netip.AddrFrom4(talk.guest)}) {
				t.Errorf("the sender's addresses are %v", got)
			}
		})
	}
}
