// Package ahci models a SATA controller with two CD drives or a hard disk, for which firmware and all operating systems
// have drivers.
//
// Sources: Serial ATA AHCI 1.3.1, whose sections are cited where they apply; Serial ATA 2.6 (frames, or FISes);
// ATA8-ACS (the packet feature set); ACS-2 (disks); SCSI Multi-Media Commands 5. What Windows expects is from the
// published sources of its driver, storahci.
//
// The device lock guards everything, including constructors. Registers and command lists are untrusted input. The
// controller has no MSI, only a level-triggered line, so a checkpoint cannot lose an interrupt.
package ahci

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/bus"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Drives is the number of CD drives, each on its own port.
const Drives = 2

// Generic host control registers (section 3.1).
const (
	barIndex = 5
	barSize  = 0x1000

	regCAP    = 0x00
	regGHC    = 0x04
	regIS     = 0x08
	regPI     = 0x0c
	regVS     = 0x10
	firstPort = 0x100
	portSize  = 0x80

	slots = 32
	// 64-bit addressing, command list override, 1.5 Gbit/s, AHCI mode only, multi-block PIO.
	capabilities = 1<<31 | 1<<24 | 1<<20 | 1<<18 | 1<<15 | (slots-1)<<8
	capableOfNCQ = 1 << 30
	version      = 0x0001_0300

	ghcReset      = 1 << 0
	ghcInterrupts = 1 << 1
	ghcEnabled    = 1 << 31
)

var le = binary.LittleEndian

// Controller is the host bus adapter of Intel's ICH9, with a drive on each port.
type Controller struct {
	p          platform.Platform
	fn         *pci.Function
	active     bool // true between Activate and Suspend
	interrupts bool // GHC.IE
	id         string
	ports      []port
}

// New creates a suspended controller with the given media in its drives (nil for none), and attaches it to the bus.
// failed is called for failed reads, without the device lock. The guest gets an error too.
func New(p platform.Platform, h *pci.Host, media [Drives]*diskio.Medium, failed func(diskio.Error)) (*Controller, error) {
	c := &Controller{p: p, id: "ahci", ports: make([]port, Drives)}
	for i, m := range media {
		c.ports[i].init(c, i, m, failed)
	}
	if err := c.attach(h, 0); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Controller) attach(h *pci.Host, slot int) error {
	c.fn = pci.NewFunction(pci.Config{Vendor: 0x8086, Device: 0x2922, SubsystemVendor: 0x8086, Subsystem: 0x2922, Revision: 2, Class: 0x010601, Interrupt: true})
	c.fn.OnMaster(c.busMasterChanged)
	err := c.fn.AddBAR(barIndex, barSize, bus.Dwords(c.read, c.write), nil)
	if err == nil {
		err = h.Place(slot, c.fn)
	}
	if err != nil {
		return fmt.Errorf("SATA controller: %w", err)
	}
	return nil
}

// Slot returns the controller's slot on PCI bus 0.
func (c *Controller) Slot() int { return c.fn.Slot() }

// SetMedium replaces the medium in a drive, or removes it if m is nil. After it returns no new read of the old medium
// starts, but one may still be in progress.
func (c *Controller) SetMedium(drive int, m *diskio.Medium) error {
	if drive < 0 || drive >= len(c.ports) {
		return fmt.Errorf("the guest has no drive %d", drive)
	}
	p := &c.ports[drive]
	if p.medium = m; c.active { // otherwise Activate picks it up
		p.activate()
	}
	return nil
}

// busMasterChanged halts ports with outstanding commands when bus mastering is disabled: by the time it is enabled
// again, the guest may have reused their memory.
func (c *Controller) busMasterChanged(on bool) {
	for i := range c.ports {
		if p := &c.ports[i]; on {
			p.run()
		} else if p.issued != 0 || p.disk != nil && p.disk.accepted != 0 {
			p.cancel()
			p.halted = true
		}
	}
}

// pendingPorts returns a bit for each port with a pending interrupt.
func (c *Controller) pendingPorts() (ports uint32) {
	for i := range c.ports {
		if p := &c.ports[i]; p.events&p.enabled != 0 {
			ports |= 1 << i
		}
	}
	return ports
}

func (c *Controller) updateIRQ() { c.fn.SetINTx(c.interrupts && c.pendingPorts() != 0) }

// portAt returns the port whose registers are at an offset, or nil.
func (c *Controller) portAt(off uint64) *port {
	if off < firstPort || off >= firstPort+uint64(len(c.ports))*portSize {
		return nil
	}
	return &c.ports[(off-firstPort)/portSize]
}

func (c *Controller) read(off uint64) uint32 {
	switch off {
	case regCAP:
		if c.ports[0].disk != nil {
			return capabilities | capableOfNCQ
		}
		return capabilities | (Drives - 1)
	case regGHC:
		if c.interrupts {
			return ghcEnabled | ghcInterrupts
		}
		return ghcEnabled
	case regIS:
		return c.pendingPorts()
	case regPI:
		return 1<<len(c.ports) - 1
	case regVS:
		return version
	}
	if p := c.portAt(off); p != nil {
		return p.read(off % portSize)
	}
	return 0
}

func (c *Controller) write(off uint64, v uint32) {
	switch p := c.portAt(off); {
	case p != nil:
		p.write(off%portSize, v)
	case off == regGHC && v&ghcReset != 0: // section 10.4.3
		c.interrupts = false
		for i := range c.ports {
			c.ports[i].reset()
		}
	case off == regGHC:
		c.interrupts = v&ghcInterrupts != 0
	}
	c.updateIRQ()
}

// Activate implements platform.Activator.
func (c *Controller) Activate() error {
	c.active = true
	for i := range c.ports {
		c.ports[i].activate()
	}
	return nil
}

// Suspend implements platform.Suspender.
func (c *Controller) Suspend() {
	c.active = false
	for i := range c.ports {
		c.ports[i].abandon()
	}
}

// Drain waits for the reads in progress. Call it after Suspend, without the device lock.
func (c *Controller) Drain() {
	for i := range c.ports {
		c.ports[i].queue.Drain()
	}
}

// Reset implements platform.Resetter.
func (c *Controller) Reset() {
	c.interrupts = false
	for i := range c.ports {
		c.ports[i].powerOn()
	}
	c.fn.Reset()
}

// StateID implements platform.Stateful.
func (c *Controller) StateID() string { return c.id }

// StateVersion implements platform.Stateful.
func (c *Controller) StateVersion() uint16 { return 1 }

// SaveState implements platform.Stateful. A read in progress is saved as an issued slot, which Activate restarts.
func (c *Controller) SaveState(b []byte) []byte {
	b = codec.AppendBool(c.fn.Save(b), c.interrupts)
	for i := range c.ports {
		if p := &c.ports[i]; p.disk != nil {
			b = p.disk.save(p.save(b))
		} else {
			b = p.drive.save(p.save(b))
		}
	}
	return b
}

// RestoreState implements platform.Stateful. It suspends an active controller.
func (c *Controller) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	function, interrupts := c.fn.Load(r), r.Bool()
	var ports [Drives]registers
	var drives [Drives]drive
	var disk diskState
	for i := range c.ports {
		ports[i].load(r)
		if d := c.ports[i].disk; d != nil {
			disk = d.load(r)
		} else {
			drives[i].load(r)
		}
	}
	if err := r.Done(); err != nil {
		return err
	}
	c.Suspend()
	c.interrupts = interrupts
	for i := range c.ports {
		c.ports[i].registers, c.ports[i].drive = ports[i], drives[i]
		if d := c.ports[i].disk; d != nil {
			d.diskState = disk
		}
	}
	function()
	return nil
}
