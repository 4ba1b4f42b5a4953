package netreplay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

const waitTimeout = 30 * time.Second

var (
	guestMAC   = address{2, 0, 0, 0, 0, 1}
	client     = address{2, 0, 0, 0, 0, 2}
	neighbour  = address{2, 0, 0, 0, 0, 3}
	unknownMAC = address{2, 0, 0, 0, 0, 4}
	broadcast  = address{255, 255, 255, 255, 255, 255}
)

// packet is an IPv6 frame whose payload follows a '#'.
func packet(from, to address, protocol byte, payload string) []byte {
	ip, body := make([]byte, 40), append(make([]byte, 20), "#"+payload...)
	ip[0], ip[4], ip[5], ip[6], body[12] = 0x60, byte(len(body)>>8), byte(len(body)), protocol, 5<<4
	return slices.Concat(make([]byte, headerSize), to[:], from[:], []byte{0x86, 0xdd}, ip, body)
}

func datagram(from address, payload string) []byte {
	return packet(from, guestMAC, unix.IPPROTO_UDP, payload)
}

func tagged(f []byte, vlan byte) []byte { return slices.Insert(f, etherTypeAt, 0x81, 0, 0, vlan) }

// host has a replica on a bridge. All ports are taps, so a frame has crossed the bridge when its write returns.
type host struct {
	*testing.T
	buffer               *Buffer
	assignment           raftstate.Assignment
	uplink, other, guest *os.File
	gap                  ipc.Gap
	ask                  AskFunc
}

func newHost(t *testing.T) *host {
	h := &host{T: t}
	h.ask = func(context.Context, string, string, any, any) error { return errors.New("the other host is down") }
	h.buffer = New(&config.Config{Name: "b"}, zaptest.NewLogger(t), func(ctx context.Context, member, call string, in, out any) error {
		return h.ask(ctx, member, call, in, out)
	})
	h.assignment = raftstate.Assignment{Guest: "g", Mode: raftstate.Protected, Primary: raftstate.ProcessID{Host: "a"}, Replica: raftstate.ProcessID{Host: "b"}}
	h.assignment.Spec.Nets = []raftstate.NetSpec{{Bridge: "br0", MAC: net.HardwareAddr(guestMAC[:]).String()}}
	uplinktest.Bridge(t, "br0")
	h.uplink, h.other, h.guest = h.addPort("uplink"), h.addPort("other"), h.addPort(taps.Name("g", 0))
	t.Cleanup(h.buffer.close)
	if err := h.buffer.shared.open(nil, 0); errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) {
		t.Skipf("needs a kernel with tc: %v", err)
	}
	h.refresh()
	h.send(h.uplink, packet(guestMAC, broadcast, 0, ""))
	h.await("the kernel had enabled timestamps", func() bool { // until then a frame gets the time at which it is read
		p := h.port("uplink")
		p.mu.Lock()
		h.send(h.uplink, datagram(client, ""))
		sent := fencing.Boot()
		p.mu.Unlock()
		all := p.after(guestMAC, 0)
		return all[len(all)-1].at < sent
	})
	h.gap.From = fencing.Boot()
	return h
}

func (h *host) port(name string) *port {
	l := uplinktest.Find(h.T, name).Attrs()
	return h.buffer.ports[portID{l.Index, l.MasterIndex}]
}

func (h *host) addPort(name string) *os.File {
	tap := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: name},
		Mode:      netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR, Queues: 1, NonPersist: true,
	}
	if name == "other" || strings.HasPrefix(name, "px") { // a guest's
		tap.Flags |= netlink.TUNTAP_MULTI_QUEUE
	}
	uplinktest.Must(h.T, netlink.LinkAdd(tap))
	h.Cleanup(func() { tap.Fds[0].Close() })
	uplinktest.Must(h.T, netlink.LinkSetUp(tap))
	uplinktest.Must(h.T, netlink.LinkSetMaster(tap, uplinktest.Find(h.T, "br0")))
	return tap.Fds[0]
}

func (h *host) guestsOf(string) iter.Seq[*raftstate.Assignment] {
	return slices.Values([]*raftstate.Assignment{&h.assignment})
}

func (h *host) refresh() { h.refreshAfter(0) }

func (h *host) refreshAfter(d time.Duration) {
	uplinktest.Must(h.T, h.buffer.capture(h.buffer.follow(h.guestsOf("b"), fencing.Boot()+d)))
}

func (h *host) do(command string) { uplinktest.Run(h.T, strings.Fields(command)...) }

func (h *host) send(port *os.File, frames ...[]byte) {
	for _, f := range frames {
		_, err := port.Write(f)
		uplinktest.Must(h.T, err)
	}
}

func (h *host) await(what string, done func() bool) {
	h.Helper()
	for began := time.Now(); !done(); time.Sleep(time.Millisecond) {
		if time.Since(began) > waitTimeout {
			h.Fatal("timed out waiting until " + what)
		}
	}
}

// failOver promotes the replica, which sends these frames and its announcement, and waits for the replay.
func (h *host) failOver(frames ...[]byte) {
	h.assignment.Mode, h.assignment.Primary, h.assignment.Replica = raftstate.Solo, h.assignment.Replica, raftstate.ProcessID{}
	h.assignment.PrimaryTerm++
	h.refresh()
	h.gap.To = fencing.Boot()
	h.received(h.guest) // the data plane empties its tap
	h.buffer.Replay(h.Context(), &h.assignment, h.gap)
	h.buffer.Replay(h.Context(), &h.assignment, h.gap)
	h.send(h.guest, append(frames, packet(guestMAC, broadcast, 0, ""))...)
	h.await("the replay ended", func() bool {
		return !slices.ContainsFunc(h.buffer.follow(h.guestsOf("b"), fencing.Boot()), func(n wanted) bool { return n.capturePorts })
	})
}

// received returns the frames for the guest that have left through a port.
func (h *host) received(port *os.File) (all [][]byte) {
	conn, err := port.SyscallConn()
	uplinktest.Must(h.T, err)
	uplinktest.Must(h.T, conn.Control(func(fd uintptr) {
		b := make([]byte, maxFrame)
		for n, err := unix.Read(int(fd), b); err == nil; n, err = unix.Read(int(fd), b) {
			if (frame{data: b}).destination() == guestMAC {
				all = append(all, bytes.Clone(b[:n]))
			}
		}
	}))
	return all
}

func (h *host) expect(port *os.File, want ...string) {
	h.Helper()
	var got []string
	h.await(fmt.Sprint(want, " arrived"), func() bool {
		got = append(got, payloads(h.received(port))...)
		return len(got) >= len(want)
	})
	if slices.Sort(got); !slices.Equal(got, want) {
		h.Errorf("got %q, want %q", got, want)
	}
}

func (h *host) capturing() bool {
	sockets, err := os.ReadFile("/proc/net/packet")
	uplinktest.Must(h.T, err)
	links, err := uplink.Links()
	uplinktest.Must(h.T, err)
	return bytes.Count(sockets, []byte("\n")) > 1 ||
		slices.ContainsFunc(links, func(l netlink.Link) bool { return strings.HasPrefix(l.Attrs().Name, injectorPrefix) })
}

func TestReplay(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	h.send(h.uplink, datagram(client, "stale"))
	h.gap.From = fencing.Boot()
	h.send(h.uplink, datagram(client, "remote"))
	h.send(h.other, datagram(neighbour, "local"))
	h.expect(h.uplink, "local") // a running primary would get it
	h.expect(h.guest)
	h.failOver()
	h.expect(h.guest, "local", "remote")
	h.expect(h.other)
	h.expect(h.uplink)
	h.refreshAfter(maxAge)
	h.await("the capture ended", func() bool { return !h.capturing() })
}

func TestFiltersApplyToReplay(t *testing.T) {
	const nft, from = "nft add table %[1]s t ; add chain %[1]s t c { type filter hook %s priority 0 ; } ; add rule %[1]s t c %[3]s drop", "02:00:00:00:00:03"
	tap := taps.Name("g", 0)
	for name, commands := range map[string][]string{
		"nft-bridge": {fmt.Sprintf(nft, "bridge", "forward", "iifname other oifname "+tap)},
		"nft-netdev": {fmt.Sprintf(nft, "netdev", "ingress device other", "ether saddr "+from)},
		"ebtables":   {"ebtables -A FORWARD -i other -o " + tap + " -j DROP"},
		"tc":         {"tc qdisc add dev other ingress", "tc filter add dev other ingress u32 match u32 0 0 action mirred egress redirect dev lo"},
		"isolated":   {"bridge link set dev other isolated on", "bridge link set dev " + tap + " isolated on"},
	} {
		t.Run(name, func(t *testing.T) {
			if !uplinktest.Alone(t, 2*waitTimeout) {
				return
			}
			h := newHost(t)
			for _, c := range commands {
				argv := strings.Fields(c)
				if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
					t.Skipf("needs %s and its kernel modules: %v: %s", argv[0], err, out)
				}
			}
			h.send(h.uplink, datagram(client, "allowed"))
			h.send(h.other, datagram(neighbour, "filtered"))
			h.failOver()
			h.expect(h.guest, "allowed")
		})
	}
}

func TestReplayStaysInItsVLAN(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	if out, err := exec.Command("ip", "link", "set", "br0", "type", "bridge", "vlan_filtering", "1").CombinedOutput(); err != nil {
		t.Skipf("needs a kernel whose bridges filter VLANs: %s", out)
	}
	for _, vlan := range []uint16{20, 30} {
		uplinktest.Must(t, netlink.BridgeVlanAdd(uplinktest.Find(t, "uplink"), vlan, false, false, false, true))
	}
	uplinktest.Must(t, taps.FitVLAN(uplinktest.Find(t, taps.Name("g", 0)), uplinktest.Find(t, "br0"), 20))
	announcement := tagged(packet(guestMAC, broadcast, 0, ""), 20)
	h.send(h.uplink, announcement, tagged(datagram(client, "own"), 20), tagged(datagram(client, "foreign"), 30), datagram(client, "untagged"))
	h.send(h.other, tagged(datagram(neighbour, "no member"), 20))
	h.expect(h.guest)
	h.failOver(announcement)
	h.expect(h.guest, "own")
}

// A replayed frame is segmented, checksummed and tagged exactly like one that arrives directly.
func TestReplayKeepsTagsAndOffloads(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	f := tagged(packet(client, guestMAC, unix.IPPROTO_TCP, strings.Repeat("x", 5000)), 20)
	copy(f, []byte{unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, unix.VIRTIO_NET_HDR_GSO_TCPV6, 78, 0, 0, 4, 58, 0, 16, 0})
	h.send(h.uplink, f)
	h.failOver()
	h.send(h.uplink, f)
	var got [][]byte
	h.await("all segments arrived", func() bool { got = append(got, h.received(h.guest)...); return len(got) >= 10 })
	if !slices.EqualFunc(got[:5], got[5:], bytes.Equal) {
		t.Errorf("replayed %x, direct %x", got[0][:100], got[5][:100])
	}
}

func TestReplayKeepsUnusualTags(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	var sent [][]byte
	for _, tags := range [][]byte{{0x81, 0, 0, 0}, {0x81, 0, 0xb0, 20}, {0x88, 0xa8, 0, 30, 0x81, 0, 0, 20}} { // VLAN 0, priority and DEI, QinQ
		sent = append(sent, slices.Insert(datagram(client, ""), etherTypeAt, tags...))
	}
	h.send(h.uplink, sent...)
	h.failOver()
	if got := h.received(h.guest); !slices.EqualFunc(got, sent, bytes.Equal) {
		t.Errorf("got %x, want %x", got, sent)
	}
}

func TestSenderHasMoved(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	h.send(h.uplink, datagram(neighbour, "moved"), datagram(client, "stayed"))
	h.send(h.other, packet(neighbour, broadcast, 0, ""))
	h.failOver()
	h.expect(h.guest, "stayed")
}

func TestNetworkChanges(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	h.do("ip link set other down")
	h.do("ip link set other up")
	h.do("ip link del uplink")
	h.do("ip link del " + injectorPrefix + "0")
	added := h.addPort("added")
	h.refresh()
	h.send(added, datagram(unknownMAC, "added"))
	h.send(h.other, datagram(neighbour, "flapped"))
	p := h.port("other")
	h.await("the port was read again", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.queue.frames) > 0
	})
	h.failOver()
	h.expect(h.guest, "added", "flapped")
}

func TestHotPluggedNIC(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	plugged, first := h.assignment.Spec.Nets[0], h.guest
	h.assignment.Spec.Nets[0].MAC = net.HardwareAddr(unknownMAC[:]).String()
	h.refresh()
	h.send(h.uplink, datagram(client, "before"))
	h.assignment.Spec.Nets, h.guest = append(h.assignment.Spec.Nets, plugged), h.addPort(taps.Name("g", 1))
	h.refresh()
	h.send(h.uplink, datagram(client, "after"))
	h.send(first, packet(unknownMAC, broadcast, 0, ""))
	h.failOver()
	h.expect(h.guest, "after")
	h.expect(first)
}

func TestCaptureEnds(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	protected := h.assignment
	for name, change := range map[string]func(*raftstate.Assignment){
		"stopped":   func(a *raftstate.Assignment) { a.Mode = raftstate.Stopped },
		"solo":      func(a *raftstate.Assignment) { a.Mode, a.Replica = raftstate.Solo, raftstate.ProcessID{} },
		"moved":     func(a *raftstate.Assignment) { a.Replica.Host = "c" },
		"unplugged": func(a *raftstate.Assignment) { a.Spec.Nets = nil },
	} {
		h.refresh()
		h.await("the capture began", h.capturing)
		change(&h.assignment)
		h.refreshAfter(maxAge)
		h.await("the capture ended: "+name, func() bool { return !h.capturing() })
		h.assignment = protected
	}
	h.assignment.Mirrored = true
	if h.refreshAfter(3 * maxAge); len(h.port("uplink").macs) > 0 {
		t.Error("the bridge's ports are captured for a mirror")
	}
	h.assignment = protected
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { h.buffer.Run(ctx, h.guestsOf) })
	h.await("the capture began", h.capturing)
	stop()
	if running.Wait(); h.capturing() {
		t.Error("the capture outlives Run")
	}
}
