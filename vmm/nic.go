package vmm

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/pollux-ha/pollux/vmm/e1000"
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/virtio"
)

// netDevice is a NIC model. virtio.Net and netio.Port document the methods.
type netDevice interface {
	pluggable
	Slot() int
	SetLink(up bool)
	OnReceive(func(frame []byte))
	Park()
	Inject(frame []byte) bool
	Replay(frames [][]byte)
	SetFed(on bool)
	Feed(frame []byte)
	Unread() [][]byte
	Expect(state []byte)

	Emit(frame []byte) error
	MAC() net.HardwareAddr
	Addresses() []netip.Addr
	SetVLAN(id uint16)
	VLAN() uint16
	SetSwitchControl(allowed bool)
	Refused() (frames uint64, protocol string)
	Traffic() (received, sent uint64)
}

// newNet creates the next NIC. The caller holds the device lock.
func (m *Machine) newNet(host *pci.Host, c NetConfig) (n netDevice, err error) {
	d := &m.devices
	i := len(d.nets.all())
	config := netio.Config{Index: i, Slot: c.Slot, Tap: c.Tap, MAC: c.MAC, MTU: c.MTU, USO: c.USO, SwitchControl: c.SwitchControl, VLAN: c.VLAN}
	if c.E1000 {
		n, err = e1000.New(m, host, config)
	} else {
		n, err = virtio.NewNet(m, host, config)
	}
	if err != nil {
		return nil, fmt.Errorf("make NIC %d: %w", i, err)
	}
	n.SetFed(m.branch.Load() != nil)
	d.nets.add(n)
	d.observe(i, n)
	return n, nil
}

// PrepareTaps configures the taps in the background for a state that may be loaded, so that Start does not wait for
// the kernel. It is fast and takes no lock. It must not be called while the machine runs outside a branch.
func (m *Machine) PrepareTaps(state []byte) {
	for _, n := range m.devices.nets.all() {
		n.Expect(state)
	}
}

// slotNumbers returns the ACPI slot numbers of the NICs without a hot-plug slot, which occupy the first PCI slots.
func (c Config) slotNumbers() (numbers []uint32) {
	for _, n := range c.Nets {
		if n.Slot == 0 {
			numbers = append(numbers, n.SlotNumber)
		}
	}
	return numbers
}
