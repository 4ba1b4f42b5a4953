package dataplane

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// neighbourMAC is the address of a fork's taps: of the only other station on each of its wires.
var neighbourMAC = net.HardwareAddr{0xfe, 'd', 'r', 'i', 'l', 'l'}

// takeNamespace makes sure that this process's network namespace is a new one, in which nothing is switched on, and switches its loopback on.
func takeNamespace() error {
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

// wireFork switches a fork's taps on, and gives one of them the address from which probes come.
func wireFork(c ipc.ForkConfig) error {
	for i, n := range c.Process.Spec.Nets {
		tap, err := netlink.LinkByName(ipc.ForkTap(i))
		if err == nil {
			err = errors.Join(netlink.LinkSetHardwareAddr(tap, neighbourMAC), netlink.LinkSetMTU(tap, max(n.MTU, tap.Attrs().MTU)), netlink.LinkSetUp(tap))
		}
		if err == nil && i == c.Card {
			err = netlink.AddrAdd(tap, &netlink.Addr{IPNet: &net.IPNet{IP: c.Neighbour.Addr().AsSlice(), Mask: net.CIDRMask(c.Neighbour.Bits(), c.Neighbour.Addr().BitLen())}})
		}
		if err != nil {
			return fmt.Errorf("wire NIC %d of the fork: %w", i, err)
		}
	}
	return nil
}

// forkWire takes what leaves a fork's machine. Frames go to its taps, and the rest nowhere.
type forkWire struct {
	unheard
	machine *vmm.Machine
	frame   []byte // the device lock guards it
}

func (w *forkWire) Transmit(nic int, frame []byte) {
	w.frame = toNeighbour(append(w.frame[:0], frame...))
	_ = w.machine.Emit(nic, w.frame) // lost, as on any network
}

// unheard drops the output of a fork that is no frame.
type unheard struct{}

func (unheard) Console([]byte)                      {}
func (unheard) Agent([]byte)                        {}
func (unheard) DiskWritten(int, int64, []byte) bool { return false }
func (unheard) DiskZeroed(int, int64, int64, bool)  {}

// toNeighbour addresses a frame that is for one station to the tap. The guest remembers the hardware addresses of its real neighbours, and probes
// come from the IP address of one of them.
func toNeighbour(frame []byte) []byte {
	const group = 1 // this bit of an address's first byte
	if at := platform.FrameHeaderBytes; len(frame) >= at+len(neighbourMAC) && frame[at]&group == 0 {
		copy(frame[at:], neighbourMAC)
	}
	return frame
}
