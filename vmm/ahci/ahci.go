// Package ahci models a SATA controller with two CD drives or a hard disk, for which firmware and all systems have drivers.
//
// Sources: Serial ATA AHCI 1.3.1, whose sections are named where they apply; Serial ATA 2.6 (frames); ATA8-ACS (the packet feature set); ACS-2 (disks);
// SCSI Multi-Media Commands 5. What Windows expects is from the published sources of its driver, storahci.
//
// Everything is guarded by the device lock, constructors included. What a guest writes into registers and command lists is taken as
// hostile. The controller has no messages, only its interrupt line: a level is not lost at a checkpoint.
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

// Drives is how many the controller has, each on a port of its own.
const Drives = 2

// The controller's own registers (section 3.1).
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
	// Addresses of 64 bits, command list override, 1.5 Gbit/s, nothing but AHCI, PIO in several blocks.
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
	active     bool // Activate came after the last Suspend
	interrupts bool // GHC.IE
	id         string
	ports      []port
}

// New makes the controller, with these media in its drives (nil: none), and puts it on the bus. It begins suspended. failed is told of reads that
// failed, without the device lock; the guest is told, too.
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
	c.fn.OnMaster(c.mastered)
	err := c.fn.AddBAR(barIndex, barSize, bus.Dwords(c.read, c.write), nil)
	if err == nil {
		err = h.Place(slot, c.fn)
	}
	if err != nil {
		return fmt.Errorf("SATA controller: %w", err)
	}
	return nil
}

// Slot is the controller's slot on PCI bus 0.
func (c *Controller) Slot() int { return c.fn.Slot() }

// SetMedium puts a medium into a drive, instead of the one that is there; nil: none. Nothing new is read from the one before when it
// returns, but a read may be under way.
func (c *Controller) SetMedium(drive int, m *diskio.Medium) error {
	if drive < 0 || drive >= len(c.ports) {
		return fmt.Errorf("the guest has no drive %d", drive)
	}
	p := &c.ports[drive]
	if p.medium = m; c.active { // else Activate will see it
		p.activate()
	}
	return nil
}

// mastered stops ports that have commands when the controller may not begin transfers any more: whoever allows them again may have put
// something else into that memory.
func (c *Controller) mastered(on bool) {
	for i := range c.ports {
		if p := &c.ports[i]; on {
			p.run()
		} else if p.issued != 0 || p.disk != nil && p.disk.accepted != 0 {
			p.cancel()
			p.halted = true
		}
	}
}

// asking has a bit for each port that asks for an interrupt.
func (c *Controller) asking() (ports uint32) {
	for i := range c.ports {
		if p := &c.ports[i]; p.events&p.wanted != 0 {
			ports |= 1 << i
		}
	}
	return ports
}

func (c *Controller) driveLine() { c.fn.SetINTx(c.interrupts && c.asking() != 0) }

// portAt is the port whose registers are at an offset; nil: none.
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
		return c.asking()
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
	c.driveLine()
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

// Drain waits for the reads that are under way. The device lock is NOT held; Suspend comes before it.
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

// SaveState implements platform.Stateful. A read that is under way is in it as a slot that is issued: Activate begins it anew.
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

// RestoreState implements platform.Stateful. A controller that was active is suspended by it.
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
