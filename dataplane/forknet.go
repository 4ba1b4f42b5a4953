package dataplane

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// neighbourMAC is the address of a fork's taps. Each tap is the only other station on its network.
var neighbourMAC = net.HardwareAddr{0xfe, 'd', 'r', 'i', 'l', 'l'}

// initNamespace verifies that this process has a new network namespace, with no interface up, and brings up its
// loopback.
func initNamespace() error {
	links, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("inspect the fork's network: %w", err)
	}
	for _, l := range links {
		if l.Attrs().Flags&net.FlagUp != 0 {
			return errors.New("a fork runs only in a network namespace of its own, which the daemon makes")
		}
	}
	if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err != nil {
		return fmt.Errorf("switch the loopback of the fork's network on: %w", err)
	}
	return nil
}

// setUpForkTaps brings up a fork's taps, and assigns the probes' source address to one of them.
func setUpForkTaps(c ipc.ForkConfig) error {
	for i, n := range c.Process.Spec.Nets {
		tap, err := netlink.LinkByName(ipc.ForkTap(i))
		if err == nil {
			err = errors.Join(netlink.LinkSetHardwareAddr(tap, neighbourMAC), netlink.LinkSetMTU(tap, max(n.MTU, tap.Attrs().MTU)), netlink.LinkSetUp(tap))
		}
		if err == nil && i == c.NIC {
			err = netlink.AddrAdd(tap, &netlink.Addr{IPNet: &net.IPNet{IP: c.Neighbour.Addr().AsSlice(), Mask: net.CIDRMask(c.Neighbour.Bits(), c.Neighbour.Addr().BitLen())}})
		}
		if err != nil {
			return fmt.Errorf("wire NIC %d of the fork: %w", i, err)
		}
	}
	return nil
}

// joinBridges connects a fork's taps to a network that it shares with other forks.
func joinBridges(c ipc.ForkConfig) error {
	namespace, err := netns.GetFromPath(c.Process.NetNS)
	if err != nil {
		return fmt.Errorf("open the shared network: %w", err)
	}
	defer namespace.Close()
	h, err := netlink.NewHandleAt(namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("enter the shared network: %w", err)
	}
	defer h.Close()
	for i, n := range c.Process.Spec.Nets {
		tap, err := h.LinkByName(c.Process.Taps[i])
		bridge, missing := h.LinkByName(c.Bridges[i])
		if err = errors.Join(err, missing); err == nil {
			err = errors.Join(h.LinkSetMTU(tap, max(n.MTU, tap.Attrs().MTU)), h.LinkSetMaster(tap, bridge), h.LinkSetUp(tap))
		}
		if err != nil {
			return fmt.Errorf("connect NIC %d of the fork: %w", i, err)
		}
	}
	return unix.Close(ipc.ForkSocket + 1)
}

// forkOutput receives a fork's output. It sends frames to the taps and discards the rest.
type forkOutput struct {
	discardOutput
	machine *vmm.Machine
	shared  bool   // it has other neighbours than the probes
	frame   []byte // guarded by the device lock
}

func (w *forkOutput) Transmit(nic int, frame []byte) {
	if !w.shared {
		w.frame = readdressToTap(append(w.frame[:0], frame...))
		frame = w.frame
	}
	_ = w.machine.Emit(nic, frame) // on error the frame is lost, as on any network
}

// discardOutput discards all output of a fork other than frames.
type discardOutput struct{}

func (discardOutput) Console([]byte)                      {}
func (discardOutput) Agent([]byte)                        {}
func (discardOutput) DiskWritten(int, int64, []byte) bool { return false }
func (discardOutput) DiskZeroed(int, int64, int64, bool)  {}

// readdressToTap readdresses a unicast frame to the tap. The guest has cached the MAC addresses of its real neighbours,
// and probes use the IP address of one of them.
func readdressToTap(frame []byte) []byte {
	const group = 1 // the multicast bit in an address's first byte
	if at := platform.FrameHeaderBytes; len(frame) >= at+len(neighbourMAC) && frame[at]&group == 0 {
		copy(frame[at:], neighbourMAC)
	}
	return frame
}
