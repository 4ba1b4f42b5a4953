// Package nvme models a disk as an NVM Express controller with one namespace. Firmware, Windows and Linux have drivers
// for it.
//
// Source: NVM Express Base Specification 1.4, whose sections are cited where they apply.
//
// The device lock guards everything, including constructors. Registers and queues are untrusted input: each value is
// read once, checked, and then used. A diskio.Queue executes the I/O on the disk's file.
//
// A command is fetched only if its completion queue has space for it and all others in flight. So no completion ever
// waits, and a command is in one of three places that a checkpoint holds: its submission queue, the in-flight list, or
// its completion queue.
package nvme

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/bus"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// The IDs of QEMU's controller, for which drivers apply no queue quirks.
	vendorID = 0x1b36
	deviceID = 0x0010

	barSize     = 0x4000
	doorbells   = 0x1000
	tableOffset = 0x2000
	pbaOffset   = 0x3000

	// minQueuePairs is the minimum number of I/O queue pairs. UEFI firmware creates two without checking how many
	// exist.
	minQueuePairs = 2
)

var le = binary.LittleEndian

// Controller is an NVMe disk.
type Controller struct {
	*diskio.Queue
	p            platform.Platform
	disk         diskio.Config
	fn           *pci.Function
	msix         *pci.MSIX
	bar          bus.Space
	active       bool // true between Activate and Suspend
	servePending bool // a goroutine is about to serve the queues again
	full         bool // commands were left in their queues because the Queue was full
	nextQueue    int  // the submission queue that is served next
	state
}

// New creates a suspended disk and attaches it to the bus.
func New(p platform.Platform, h *pci.Host, disk diskio.Config) (*Controller, error) {
	disk, err := disk.Checked()
	if err != nil {
		return nil, err
	}
	c := &Controller{p: p, disk: disk}
	c.Queue = diskio.NewQueue(p, disk, diskio.Device{Finish: c.finish, Refill: c.refill})
	c.state = newState(1+max(disk.Queues, minQueuePairs), c.fileBlocks())
	c.fn = pci.NewFunction(pci.Config{Vendor: vendorID, Device: deviceID, SubsystemVendor: vendorID, Subsystem: deviceID, Revision: 2, Class: 0x010802, Interrupt: true})
	c.fn.OnMaster(c.busMasterChanged)
	if c.msix, err = c.fn.AddMSIX(p, len(c.sq), 0, tableOffset, pbaOffset); err != nil {
		return nil, fmt.Errorf("%s: %w", c.StateID(), err)
	}
	if err := c.attach(h); err != nil {
		c.msix.Close()
		return nil, fmt.Errorf("%s: %w", c.StateID(), err)
	}
	return c, nil
}

func (c *Controller) attach(h *pci.Host) error {
	table, tableSize := c.msix.Table()
	pba, pbaSize := c.msix.PBA()
	for _, w := range []struct {
		at, size uint64
		h        bus.Handler
	}{{0, tableOffset, (*registerWindow)(c)}, {tableOffset, tableSize, table}, {pbaOffset, pbaSize, pba}} {
		if err := c.bar.Map(w.at, w.size, w.h); err != nil {
			return err
		}
	}
	if err := c.fn.AddBAR(0, barSize, bus.Within(&c.bar), nil); err != nil {
		return err
	}
	return h.Place(c.disk.Slot, c.fn)
}

// Slot returns the disk's slot on PCI bus 0.
func (c *Controller) Slot() int { return c.fn.Slot() }

// Close releases the disk's resources, but not its file. Call Drain first.
func (c *Controller) Close() error {
	c.active = false
	c.msix.Close()
	return nil
}

func (c *Controller) fileBlocks() uint64 { return uint64(c.Size()) / uint64(c.disk.LogicalBlock) }

// running reports whether the controller may access its queues.
func (c *Controller) running() bool {
	return c.active && c.fn.Master() && c.status&(statusReady|statusFatal) == statusReady
}

// busMasterChanged fails a controller with outstanding commands when bus mastering is disabled: by the time it is
// enabled again, the guest may have reused their memory.
func (c *Controller) busMasterChanged(on bool) {
	busy := len(c.inflight) > 0
	for _, q := range c.sq {
		busy = busy || q.head != q.tail
	}
	if on {
		c.serve()
	} else if busy {
		c.fail()
	}
}

// fail stops the controller until its driver resets it (section 10.5).
func (c *Controller) fail() {
	c.Abandon()
	c.inflight, c.shutdownFlush, c.status = nil, false, c.status&^shutdownMask|statusFatal
}

// Grow notifies the guest if the disk's file has become larger.
func (c *Controller) Grow() {
	if blocks := c.fileBlocks(); c.active && blocks > c.blocks { // otherwise Activate picks it up
		c.blocks, c.grown = blocks, c.status&statusReady != 0
		c.serve()
	}
}

// Activate implements platform.Activator. It reissues the commands in flight, and interrupts again for completions that
// the driver has not consumed, because the interrupt may have been in transit at the checkpoint.
func (c *Controller) Activate() error {
	c.active = true
	c.fn.Activate()
	c.Resume()
	c.reissue()
	c.Grow()
	for i := range c.cq {
		c.cq[i].unsignaled = c.cq[i].head != c.cq[i].tail
	}
	c.serve()
	return nil
}

// Suspend implements platform.Suspender.
func (c *Controller) Suspend() {
	c.active = false
	c.Abandon()
}

// Reset implements platform.Resetter.
func (c *Controller) Reset() {
	c.Abandon()
	c.state = newState(len(c.sq), c.blocks)
	c.fn.Reset()
}
