package e2e

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// senders captures the guest's frames on the hosts' ports of the LAN's switch.
type senders struct {
	mu    sync.Mutex
	ports []int // in the order of the frames, without repetitions
	last  int   // frames from the last port
}

func captureSenders(t *testing.T) *senders {
	const allProtocols = unix.ETH_P_ALL << 8 // network byte order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, allProtocols)
	uplinktest.Must(t, err)
	uplinktest.Must(t, unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1))
	uplinktest.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20))
	file := os.NewFile(uintptr(fd), "packet socket")
	t.Cleanup(func() { file.Close() })
	conn, err := file.SyscallConn()
	uplinktest.Must(t, err)
	links, err := netlink.LinkList()
	uplinktest.Must(t, err)
	hostPorts := map[int]bool{}
	for _, l := range links {
		hostPorts[l.Attrs().Index] = l.Type() == "veth"
	}
	mac, _ := net.ParseMAC(vlanGuestMAC)
	s, header := &senders{}, make([]byte, 14)
	go conn.Read(func(fd uintptr) bool {
		for {
			_, from, err := unix.Recvfrom(int(fd), header, 0)
			if err == unix.EAGAIN {
				return false
			}
			if port, ok := from.(*unix.SockaddrLinklayer); ok && hostPorts[port.Ifindex] && bytes.Equal(header[6:12], mac) {
				s.add(port.Ifindex)
			}
		}
	})
	return s
}

func (s *senders) add(port int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ports) == 0 || s.ports[len(s.ports)-1] != port {
		s.ports, s.last = append(s.ports, port), 0
	}
	s.last++
}

// port returns the index of the port from which the guest sends.
func (s *senders) port() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ports[len(s.ports)-1]
}

// count returns how often the sending host has changed, and how many frames it has sent since.
func (s *senders) count() (changes, frames int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.ports) - 1, s.last
}

// pingedGuest is a guest in a VLAN whose clients don't retransmit.
type pingedGuest struct {
	*sleeper
	pingers *demo.Pingers
	senders *senders
	moves   int
}

func newPingedGuest(t *testing.T) *pingedGuest {
	g := &pingedGuest{sleeper: newGuestInVLAN(t)}
	g.senders = captureSenders(t)
	// A busy machine starves the guest, whose tap would then drop requests even without a move.
	for _, host := range []string{"a", "b"} {
		_, err := g.stage.Node(host).Exec(t.Context(), "", "ip", "link", "set", taps.Name(g.name, 0), "txqueuelen", "10000")
		uplinktest.Must(t, err)
	}
	var err error
	g.pingers, err = demo.NewPingers(t.Context(), func(context.Context) (net.Conn, error) { return net.DialTimeout("tcp4", demo.GuestAddress, waitLimit) })
	uplinktest.Must(t, err)
	return g
}

// awaitFrames waits until the guest has moved so often, and has sent so many frames since.
func (g *pingedGuest) awaitFrames(ctx context.Context, moves, atLeast int) {
	g.t.Helper()
	for changes, frames := g.senders.count(); changes < moves || frames < atLeast; changes, frames = g.senders.count() {
		if time.Sleep(time.Millisecond); ctx.Err() != nil {
			g.t.Fatalf("the guest has moved %d of %d times, and then sent %d frames", changes, moves, frames)
		}
	}
}

// move checks that no request is lost while how moves the guest, and that the old host then sends none of its frames.
// It returns when the clients have all replies, which they must have before any would retransmit.
func (g *pingedGuest) move(name string, how func(context.Context) error) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), retransmissionTimeout/2)
	defer cancel()
	pinging, stop := context.WithCancel(ctx)
	defer stop()
	longest := g.pingers.Start(pinging)
	const someReplies = 50
	_, sent := g.senders.count()
	g.awaitFrames(ctx, g.moves, sent+someReplies)
	if err := how(ctx); err != nil {
		g.t.Fatalf("%s: %v", name, err)
	}
	g.moves++
	g.awaitFrames(ctx, g.moves, someReplies)
	stop()
	answered := make(chan error, 1)
	go func() {
		wait, err := longest()
		g.t.Logf("%s: the longest wait was %v", name, wait)
		answered <- err
	}()
	select {
	case err := <-answered:
		uplinktest.Must(g.t, err)
	case <-ctx.Done():
		g.t.Fatalf("%s: a request was lost", name)
	}
	if changes, _ := g.senders.count(); changes != g.moves {
		g.t.Fatalf("%s: the sending host has changed %d times in %d moves", name, changes, g.moves)
	}
}

// primary returns the host and the process that run the guest, once it is protected.
func (g *pingedGuest) primary() (host *demo.Node, pid int) {
	guest := g.protected()
	i := slices.IndexFunc(guest.Processes, func(p console.Process) bool { return p.Host == guest.Primary })
	return g.stage.Node(guest.Primary), guest.Processes[i].PID
}

// moveInEveryWay calls around with each move for which the old host stays up, after the guest is protected.
func (g *pingedGuest) moveInEveryWay(around func(name string, how func(context.Context) error)) {
	damage := func(ctx context.Context) error {
		return g.stage.Damage(ctx, console.FaultRequest{Fault: "memory", State: ipc.PageDirty})
	}
	kill := func(context.Context) error { // without waiting for its exit, which needs the RTNL lock
		host, pid := g.primary()
		return host.Signal(pid, unix.SIGKILL)
	}
	run := func(name string, how func(context.Context) error) {
		healthy, err := g.stage.AwaitHealthy(g.t.Context())
		uplinktest.Must(g.t, err)
		g.awaitCapture(healthy.Replica)
		around(name, how)
	}
	run("killed", kill) // first, while the hot-plugged NIC's tap is newer than the stream
	run("memory error", damage)
	run("switchover", g.stage.Switchover)
}

// killWithSlowDaemon checks that no request is lost if the old host's daemon answers late.
func (g *pingedGuest) killWithSlowDaemon() {
	host, pid := g.primary()
	g.move("slow daemon", func(ctx context.Context) error {
		if err := errors.Join(host.SignalDaemon(unix.SIGSTOP), host.Signal(pid, unix.SIGKILL)); err != nil {
			return err
		}
		g.awaitFrames(ctx, g.moves+1, 500) // half a second of requests
		return host.SignalDaemon(unix.SIGCONT)
	})
}

// switchOverBehindASlowSwitch checks that requests are answered while the switch still sends them to the old host.
func (g *pingedGuest) switchOverBehindASlowSwitch() {
	c := newIdleClients(g.t)
	mac, _ := net.ParseMAC(vlanGuestMAC)
	entry := &netlink.Neigh{
		Family: unix.AF_BRIDGE, LinkIndex: g.senders.port(), HardwareAddr: mac, State: netlink.NUD_NOARP, Flags: netlink.NTF_MASTER | netlink.NTF_STICKY,
	}
	uplinktest.Must(g.t, netlink.NeighSet(entry))
	// Other traffic shows the hosts that the switch has not learned yet.
	other, err := net.Dial("udp4", demo.GuestAddress)
	uplinktest.Must(g.t, err)
	defer other.Close()
	go func() {
		for ; ; time.Sleep(10 * time.Millisecond) {
			if _, err := other.Write([]byte("noise")); errors.Is(err, net.ErrClosed) {
				return
			}
		}
	}()
	uplinktest.Must(g.t, g.stage.Switchover(g.t.Context()))
	g.moves++
	c.ask()
	learn := time.AfterFunc(retransmissionTimeout/2, func() { _ = netlink.NeighDel(entry) })
	if n := c.awaitReplies(); n > 0 || !learn.Stop() {
		g.t.Fatalf("slow switch: %d requests were retransmitted", n)
	}
	uplinktest.Must(g.t, netlink.NeighDel(entry))
}

// Requests that reach the old primary's host are answered without a retransmission.
func TestRequestsToTheOldHost(t *testing.T) {
	if !session(t) {
		return
	}
	g := newPingedGuest(t)
	g.moveInEveryWay(g.move)

	g.switchOverBehindASlowSwitch()
	g.killWithSlowDaemon()
	host, pid := g.primary()
	g.move("hung process", func(context.Context) error { return host.Signal(pid, unix.SIGSTOP) })
	uplinktest.Must(t, host.Kill(t.Context(), pid))

	uplinktest.Must(t, g.stage.SetMode(t.Context(), raftstate.AlwaysLockstep))
	g.move("switchover in lockstep", g.stage.Switchover)
	uplinktest.Must(t, g.stage.SetMode(t.Context(), raftstate.AlwaysLockstep))
	g.move("killed in lockstep", g.stage.KillPrimary)
	uplinktest.Must(t, g.stage.SetMode(t.Context(), raftstate.Mirror))
	g.move("switchover of a mirror", g.stage.Switchover)
}

// A guest moves, and all requests are answered, while the kernel's RTNL lock is held.
func TestFailoverNeedsNoRTNL(t *testing.T) {
	if !session(t) {
		return
	}
	g := newPingedGuest(t)
	g.moveInEveryWay(func(name string, how func(context.Context) error) {
		defer holdRTNL(t)()
		g.move(name, how)
		_, err := g.stage.Refresh(t.Context())
		uplinktest.Must(t, err)
		if detect := g.stage.Primary().TimingsUs["detect"].Max; name == "killed" && detect >= float64(vlanGuestSilence.Microseconds()) {
			t.Errorf("the stream of the killed process stayed open: detection took %.0f µs", detect)
		}
	})

	// The requests reach only the replica's host.
	healthy, err := g.stage.AwaitHealthy(t.Context())
	uplinktest.Must(t, err)
	g.awaitCapture(healthy.Replica)
	c := newIdleClients(t)
	g.stage.Ignore(healthy.Primary, true)
	uplinktest.Must(t, g.stage.Node(healthy.Primary).Cut(testbed.Silent))
	release := time.AfterFunc(retransmissionTimeout/2, holdRTNL(t))
	c.ask()
	if n, held := c.awaitReplies(), release.Stop(); n > 0 || !held {
		t.Errorf("isolated host: %d requests were retransmitted; answered while the lock was held: %v", n, held)
	}
}
