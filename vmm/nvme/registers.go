package nvme

import "github.com/pollux-ha/pollux/vmm/diskio"

// The controller's registers (section 3.1).
const (
	regCAP   = 0x00
	regVS    = 0x08
	regINTMS = 0x0c
	regINTMC = 0x10
	regCC    = 0x14
	regCSTS  = 0x1c
	regAQA   = 0x24
	regASQ   = 0x28
	regACQ   = 0x30

	pageSize     = 4096
	queueEntries = 256 // maximum size of an I/O queue
	adminEntries = 4096
	// The NVM command set; ready within 30 s; queues are contiguous; pages have 4 KiB.
	capabilities = 1<<37 | 60<<24 | 1<<16 | (queueEntries - 1)
	version      = 0x0001_0400

	configEnable   = 1 << 0
	configChoices  = 0x3ff0 // other command sets, page sizes and arbitration methods, none of which is supported
	configShutdown = 3 << 14
	configWritable = 0x00ff_fff1
	sizesWritable  = 0x0fff_0fff

	statusReady  = 1 << 0
	statusFatal  = 1 << 1
	shuttingDown = 1 << 2
	shutDown     = 2 << 2
	shutdownMask = 3 << 2
)

// registerWindow handles the registers and the doorbells.
type registerWindow Controller

// Read returns the admin queue registers even while they are in use. Windows Server 2025 reads them back, and otherwise
// abandons the disk.
func (w *registerWindow) Read(off uint64, data []byte) {
	var b [regACQ + 8]byte
	le.PutUint64(b[regCAP:], capabilities)
	le.PutUint32(b[regVS:], version)
	le.PutUint32(b[regINTMS:], w.masked)
	le.PutUint32(b[regINTMC:], w.masked)
	le.PutUint32(b[regCC:], w.config)
	le.PutUint32(b[regCSTS:], w.status)
	le.PutUint32(b[regAQA:], w.adminSizes)
	le.PutUint64(b[regASQ:], w.adminSQ)
	le.PutUint64(b[regACQ:], w.adminCQ)
	clear(data)
	copy(data, b[min(off, uint64(len(b))):])
}

func (w *registerWindow) Write(off uint64, data []byte) {
	for ; off%4 == 0 && len(data) >= 4; off, data = off+4, data[4:] {
		(*Controller)(w).write(off, le.Uint32(data))
	}
}

func (c *Controller) write(off uint64, v uint32) {
	half := func(address *uint64) {
		shift := 8 * (off % 8)
		*address = (*address&^(0xffff_ffff<<shift) | uint64(v)<<shift) &^ (pageSize - 1)
	}
	switch off {
	case regINTMS:
		c.masked |= v
	case regINTMC:
		c.masked &^= v
	case regCC:
		c.configure(v & configWritable)
	case regAQA:
		c.adminSizes = v & sizesWritable
	case regASQ, regASQ + 4:
		half(&c.adminSQ)
	case regACQ, regACQ + 4:
		half(&c.adminCQ)
	default:
		if off >= doorbells {
			c.ringDoorbell(int(off-doorbells)/4, v)
		}
	}
	c.serve()
}

// ringDoorbell sets the tail of a submission queue, or the head of a completion queue. An invalid value is ignored.
func (c *Controller) ringDoorbell(bell int, v uint32) {
	id := bell / 2
	if id >= len(c.sq) {
		return
	}
	if sq, cq := &c.sq[id], &c.cq[id]; bell%2 == 0 && v < uint32(sq.size) {
		sq.tail = uint16(v)
	} else if bell%2 == 1 && v < uint32(cq.size) && cq.between(cq.head, uint16(v)) <= cq.used() {
		cq.head = uint16(v)
	}
}

func (c *Controller) configure(v uint32) {
	before := c.config
	switch on, was := v&configEnable != 0, before&configEnable != 0; {
	case was && !on: // a reset, which keeps the admin queue registers (section 7.3.2)
		c.Abandon()
		fresh := newState(len(c.sq), c.blocks)
		fresh.adminSizes, fresh.adminSQ, fresh.adminCQ = c.adminSizes, c.adminSQ, c.adminCQ
		c.state = fresh
	case on && !was:
		c.enable(v)
	}
	c.config = v
	if v&configShutdown == 0 {
		c.status &^= shutdownMask
	} else if before&configShutdown == 0 && c.status&shutdownMask == 0 {
		c.status |= shuttingDown
		c.flushForShutdown()
	}
}

func (c *Controller) enable(config uint32) {
	sq := ring{base: c.adminSQ, size: uint16(c.adminSizes&0xfff) + 1}
	cq := ring{base: c.adminCQ, size: uint16(c.adminSizes>>16) + 1}
	if config&configChoices != 0 || !sq.fits(c.p.RAM(), commandSize) || !cq.fits(c.p.RAM(), completionSize) {
		c.status |= statusFatal
		return
	}
	c.sq[0], c.cq[0] = submissions{ring: sq}, completions{ring: cq, phase: true, interrupts: true}
	c.status = statusReady
}

// flushForShutdown makes the disk durable before the shutdown is reported as complete (section 7.6.2).
func (c *Controller) flushForShutdown() {
	if !c.active || c.shutdownFlush {
		return
	}
	r := c.Request()
	r.Op, r.DeviceData, c.shutdownFlush = diskio.Flush, nil, true
	c.Submit(r)
}

// flushedForShutdown handles the result of that flush.
func (c *Controller) flushedForShutdown(failed bool) {
	if c.shutdownFlush = false; c.status&shutdownMask != shuttingDown {
		return
	}
	if c.status ^= shuttingDown | shutDown; failed {
		c.status |= statusFatal
	}
}
