// Package e1000 models Intel's 82574L Ethernet controller, which QEMU, VMware and Linux call e1000e. Windows since
// Server 2008 R2 and RHEL 6 to 9 include its driver. The older 82540EM has no supported driver from RHEL 8 on.
//
// Source: Intel 82574 GbE Controller Family Datasheet, whose register names are used here.
//
// The model has no timers and no MSI, only a level-triggered line, so a checkpoint cannot lose an interrupt. It
// offloads checksums, TCP segmentation and VLAN tags when it transmits. Received frames all go to queue 0, without an
// RSS hash or a checksum verdict.
//
// The device lock guards everything but the netio.Port. Registers and descriptors are untrusted input.
package e1000

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/bus"
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

const (
	vendorID = 0x8086
	deviceID = 0x10d3
	barSize  = 128 << 10
)

var le, be = binary.LittleEndian, binary.BigEndian

// NIC is the controller on a tap. It has the methods of virtio.Net, with the same meanings.
type NIC struct {
	netio.Port
	state
	backlog

	p         platform.Platform
	fn        *pci.Function
	index     int
	permanent [6]byte
	active    bool // true between Activate and Suspend
	cable     bool // the link state from SetLink
	resuming  bool // a goroutine is about to continue transmitting
	tx, rx    []byte
	reported  []uint64 // scratch for transmitPacket
}

// state is what a checkpoint holds. It never has part of a packet: descriptors stay in their ring until the packet is
// complete.
type state struct {
	regs     []uint32 // in the order of registerTable
	phy      [32]uint16
	contexts [txQueues]offloadContext
	linkUp   bool
	// negotiated holds back the link interrupt after auto-negotiation until it is unmasked. Drivers expect it to come
	// seconds later.
	negotiated bool
}

// New creates a suspended NIC and attaches it to the bus.
func New(p platform.Platform, h *pci.Host, c netio.Config) (*NIC, error) {
	n := &NIC{p: p, index: c.Index, cable: true, tx: make([]byte, platform.MaxFrameBytes)}
	if err := n.Open(c); err != nil {
		return nil, err
	}
	n.permanent, n.linkUp, n.regs = [6]byte(c.MAC), true, make([]uint32, len(registerTable))
	n.fn = pci.NewFunction(pci.Config{Vendor: vendorID, Device: deviceID, SubsystemVendor: vendorID, Class: 0x020000, Interrupt: true})
	n.fn.OnMaster(func(bool) { n.serve() })
	n.powerOn()
	const powerManagement, express, integratedEndpoint = 0x01, 0x10, 0x91
	_, errPower := n.fn.AddCapability(powerManagement, []byte{0: 0x22, 5: 0}, []byte{2: 0x03})
	_, errExpress := n.fn.AddCapability(express, []byte{0: integratedEndpoint, 3: 0x80, 17: 0}, []byte{6: 0xff, 7: 0x78})
	if err := errors.Join(errPower, errExpress, n.fn.AddBAR32(0, barSize, bus.Dwords(n.read, n.write)), h.Place(c.Slot, n.fn)); err != nil {
		return nil, fmt.Errorf("NIC %d: %w", c.Index, err)
	}
	return n, nil
}

// Slot returns the NIC's slot on PCI bus 0.
func (n *NIC) Slot() int { return n.fn.Slot() }

// running reports whether the NIC may access guest memory.
func (n *NIC) running() bool { return n.active && n.mastering() }

func (n *NIC) mastering() bool { return n.fn.Master() && *n.reg(regCTRL)&ctrlMasterDisable == 0 }

// serve does all work that the registers ask for.
func (n *NIC) serve() {
	n.transmit()
	n.deliverBacklog()
}

// SetLink sets whether the link has a carrier.
func (n *NIC) SetLink(up bool) {
	n.cable = up
	n.followCable()
}

func (n *NIC) followCable() {
	if up := n.cable && !n.failed; n.active && up != n.linkUp {
		n.linkUp = up
		n.raise(causeLink)
	}
}

// Activate implements platform.Activator.
func (n *NIC) Activate() error {
	if !n.parking {
		if err := n.restartTap(); err != nil {
			return fmt.Errorf("NIC %d: %w", n.index, err)
		}
	}
	n.active, n.parking, n.failed = true, false, false
	n.followCable()
	n.serve()
	return nil
}

// Suspend implements platform.Suspender. The backlog stays, in case Park follows.
func (n *NIC) Suspend() {
	n.active, n.parking = false, false
	n.updatePolling()
}

// Close leaves the tap open.
func (n *NIC) Close() error {
	n.Suspend()
	return nil
}

// Reset implements platform.Resetter.
func (n *NIC) Reset() {
	n.powerOn()
	n.ForgetAddresses()
	n.fn.Reset()
}

func (n *NIC) powerOn() {
	n.phy, n.negotiated = phyDefaults, false
	*n.reg(regPBA) = packetBufferKiB / 2
	n.resetMAC()
}

// StateID implements platform.Stateful.
func (n *NIC) StateID() string { return fmt.Sprintf("e1000-%d", n.index) }

// StateVersion implements platform.Stateful.
func (n *NIC) StateVersion() uint16 { return 1 }

// SaveState implements platform.Stateful.
func (n *NIC) SaveState(b []byte) []byte {
	b = append(n.fn.Save(b), n.permanent[:]...)
	for _, v := range n.regs {
		b = le.AppendUint32(b, v)
	}
	for _, v := range n.phy {
		b = le.AppendUint16(b, v)
	}
	for i := range n.contexts {
		b = append(b, n.contexts[i][:]...)
	}
	return codec.AppendBool(codec.AppendBool(b, n.linkUp), n.negotiated)
}

// RestoreState implements platform.Stateful. It suspends the NIC.
func (n *NIC) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	function, s := n.fn.Load(r), state{regs: make([]uint32, len(n.regs))}
	if mac := r.Take(6); mac != nil && [6]byte(mac) != n.permanent {
		r.Failf("NIC with address %x, this one has %x", mac, n.permanent)
	}
	for i, reg := range registerTable {
		if s.regs[i] = r.U32(); (s.regs[i]^reg.initial)&^reg.variable != 0 {
			r.Failf("NIC register %#x holds %#x", reg.offset, s.regs[i])
		}
	}
	for i := range s.phy {
		s.phy[i] = r.U16()
	}
	for i := range s.contexts {
		r.ReadInto(s.contexts[i][:])
	}
	s.linkUp, s.negotiated = r.Bool(), r.Bool()
	if err := r.Done(); err != nil {
		return err
	}
	n.Suspend()
	n.dropBacklog()
	n.state = s
	n.publishMAC()
	function()
	return nil
}

// Diagnose implements platform.Diagnoser.
func (n *NIC) Diagnose() []string {
	received, sent := n.Traffic()
	lines := []string{fmt.Sprintf("active=%t link=%t failed=%t ctrl=%#x rctl=%#x tctl=%#x icr=%#x ims=%#x received=%d sent=%d parked=%d", n.active, n.linkUp, n.failed,
		*n.reg(regCTRL), *n.reg(regRCTL), *n.reg(regTCTL), *n.reg(regICR), *n.reg(regIMS), received, sent, len(n.frames))}
	for _, at := range []uint64{regRX, regTX, regTX + queueStride} {
		lines = append(lines, fmt.Sprintf("ring %#x bytes=%d head=%d tail=%d", at, *n.reg(at + ringLength), *n.reg(at + ringHead), *n.reg(at + ringTail)))
	}
	return lines
}
