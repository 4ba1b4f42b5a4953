package e2e

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// idleClients each increment a counter of their own on request.
type idleClients struct {
	t     *testing.T
	conns []*net.TCPConn
	count int
	// handshakes counts retransmitted connection requests, whose timeout is always short.
	handshakes uint32
}

func newIdleClients(t *testing.T) *idleClients {
	c := &idleClients{t: t}
	for range 100 { // more than the ledger has receive buffers
		conn, err := net.DialTimeout("tcp4", demo.GuestAddress, waitLimit)
		uplinktest.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		c.conns = append(c.conns, conn.(*net.TCPConn))
	}
	c.handshakes = c.retransmissions()
	return c
}

func (c *idleClients) ask() {
	c.count++
	for i, conn := range c.conns {
		_, err := fmt.Fprintf(boundedConn{conn}, "INCR idle%d\r\n", i)
		uplinktest.Must(c.t, err)
	}
}

// awaitReplies returns the number of retransmitted requests so far.
func (c *idleClients) awaitReplies() uint32 {
	for i, conn := range c.conns {
		if reply, err := bufio.NewReader(conn).ReadString('\n'); reply != fmt.Sprintf(":%d\r\n", c.count) {
			c.t.Fatalf("client %d, request %d: %q, %v", i, c.count, reply, err)
		}
	}
	return c.retransmissions() - c.handshakes
}

func (c *idleClients) retransmissions() (retransmitted uint32) {
	for _, conn := range c.conns {
		raw, err := conn.SyscallConn()
		uplinktest.Must(c.t, err)
		uplinktest.Must(c.t, raw.Control(func(fd uintptr) {
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			uplinktest.Must(c.t, err)
			retransmitted += info.Total_retrans
		}))
	}
	return retransmitted
}

const (
	// retransmissionTimeout is so long that only a lost request is retransmitted.
	retransmissionTimeout = time.Minute
	vlanGuestSilence      = 2 * time.Second
)

// newGuestInVLAN starts a protected guest with two queues in a VLAN, and a hot-plugged NIC. The test's clients use
// retransmissionTimeout.
func newGuestInVLAN(t *testing.T) *sleeper {
	stage := newStageWith(t, demo.Options{NoGuest: true, Silence: vlanGuestSilence})
	newAccessPort(t, 20)
	access := uplinktest.Find(t, "access").Attrs().Index
	mac, _ := net.ParseMAC(vlanGuestMAC)
	uplinktest.Must(t, netlink.NeighSet(&netlink.Neigh{LinkIndex: access, State: netlink.NUD_PERMANENT, IP: testbed.LAN.Address(10), HardwareAddr: mac}))
	uplinktest.Must(t, netlink.RouteAdd(&netlink.Route{
		LinkIndex: access, Dst: netlink.NewIPNet(testbed.LAN.Address(10)), RtoMin: int(retransmissionTimeout.Milliseconds()), RtoMinLock: true,
	}))
	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	s.must("", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "64M", "--cpus", "1", "--disk", "size=16M",
		"--net", "bridge=lan,vlan=20,queues=2,mac="+vlanGuestMAC, "--cmdline", "ip=10.77.0.10/24", "--start")
	s.protected()
	s.must("", "set", "--add-net", "lan,vlan=40")
	awaitDevices(t, stage)
	return s
}

// Requests that a switch floods to the replica's host after a power cut are answered without a retransmission.
func TestRequestsDuringFailover(t *testing.T) {
	if !session(t) {
		return
	}
	must := func(err error) { t.Helper(); uplinktest.Must(t, err) }
	s := newGuestInVLAN(t)
	stage, c := s.stage, newIdleClients(t)

	powerCut := func(when string) (host string) {
		g, err := stage.AwaitHealthy(t.Context())
		must(err)
		s.awaitCapture(g.Replica)
		c.ask()
		before := c.awaitReplies()
		stage.Ignore(g.Primary, true)
		must(stage.Node(g.Primary).Cut(testbed.Silent))
		c.ask()
		must(stage.Node(g.Primary).PowerOff())
		if n := c.awaitReplies() - before; n > 0 {
			t.Fatalf("%s: %d of %d requests were retransmitted", when, n, len(c.conns))
		}
		s.await("the new primary stopped capturing", func(*console.Guest) bool { return !captures(t, stage.Node(g.Replica)) })
		return g.Primary
	}

	replica := stage.Node(s.protected().Replica)
	must(replica.KillDaemon(t.Context()))
	s.await("the capture ended with its daemon", func(*console.Guest) bool { return !captures(t, replica) })
	must(replica.Start())
	off := powerCut("after a daemon crash")

	must(stage.Node(off).Reconnect())
	must(stage.RestoreReplica(t.Context(), off))
	must(stage.Switchover(t.Context()))
	must(stage.SetMode(t.Context(), raftstate.AlwaysLockstep))
	powerCut("in lockstep after a switchover")
}

func (s *sleeper) awaitCapture(replica string) {
	s.await("the replica's host captured frames", func(*console.Guest) bool { return captures(s.t, s.stage.Node(replica)) })
}

// captures reports whether a host has the taps that replay frames: one for its guests' ports, and one for its uplink.
func captures(t *testing.T, host *demo.Node) bool {
	interfaces, err := host.Exec(t.Context(), "", "cat", "/proc/net/dev")
	uplinktest.Must(t, err)
	return strings.Count(interfaces, "pxpreplay") > 1
}
