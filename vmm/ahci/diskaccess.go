package ahci

import (
	"cmp"

	"github.com/pollux-ha/pollux/vmm/diskio"
)

const (
	// A command moves its data one piece at a time, so all slots together never exceed the queue's limit.
	pieceBytes = diskio.MaxHeldBytes / slots
	// trimPieceBytes bounds what a drain has to wait for.
	trimPieceBytes = 256 << 20
	maxTrimBlocks  = 8 // of 64 ranges each

	frameDeviceBits    = 0xa1
	receivedDeviceBits = 0x58
	deviceLBA          = 0x40
	deviceFUA          = 0x80
)

// beginAccess starts the current command. A queued one frees the port for the next at once (section 5.6.4).
func (p *port) beginAccess(a access) {
	d, c := p.disk, &p.current
	switch bit := uint32(1) << p.slot; {
	case !a.queued:
		p.busy, p.status = true, statusBusy
	case d.accepted&bit != 0 || c.tag() != p.slot:
		p.abort()
		return
	default:
		p.post(receivedToHost, [frameSize]byte{0: frameToHost, 2: statusReady})
		p.end(statusReady, 0)
		d.accepted |= bit
		c = &d.queued[p.slot]
		*c, p.current = p.current, *c
	}
	p.startAccess(c, a)
}

func (c *command) tag() uint8 { return c.frame[12] >> 3 }

// reissueQueued restarts the queued commands of a checkpoint. NCQ promises no order among them.
func (p *port) reissueQueued() {
	for tag := range uint8(slots) {
		switch c := &p.disk.queued[tag]; {
		case p.disk.accepted&(1<<tag) == 0 || !p.c.fn.Master():
		case c.fetch(p.c.p.RAM(), p.list+uint64(tag)*headerSize) && accesses[c.frame[2]].queued && c.tag() == tag:
			p.startAccess(c, accesses[c.frame[2]])
		default:
			p.cancel()
			p.busError()
		}
	}
}

func (p *port) startAccess(c *command, a access) {
	var fault uint8
	switch c.access = a; {
	case p.disk.config.ReadOnly && (a.op == diskio.Write || a.op == diskio.Discard):
		fault = faultAborted
	case a.op == diskio.Discard:
		fault = p.decodeTrim(c)
	case a.op != diskio.Flush:
		fault = p.disk.decodeTransfer(c)
	}
	if fault != 0 || a.op == diskio.None {
		p.endAccess(c, fault)
		return
	}
	p.submitPiece(c)
}

func (d *disk) decodeTransfer(c *command) (fault uint8) {
	f := &c.frame
	first, count := uint64(le.Uint32(f[4:])&0xff_ffff), cmp.Or(uint64(f[12]), 1<<8)
	switch head := uint64(f[7] & 0xf); {
	case c.extended:
		first, count = first|uint64(le.Uint32(f[8:])&0xff_ffff)<<24, uint64(le.Uint16(f[12:]))
		if c.queued {
			count, c.fua = uint64(f[3])|uint64(f[11])<<8, f[7]&deviceFUA != 0
		}
		count = cmp.Or(count, 1<<16)
	case f[7]&deviceLBA != 0:
		first |= head << 24
	case f[4] == 0 || f[4] > trackSectors:
		return faultNotFound
	default: // cylinder, head and sector
		first = (first>>8*heads+head)*trackSectors + uint64(f[4]) - 1
	}
	z, ok := d.byteRange(first, count)
	if !ok {
		return faultNotFound
	}
	if c.offset, c.left = z.Offset, z.N; c.op != diskio.None && uint64(c.left) > c.capacity {
		return faultAborted
	}
	return 0
}

func (d *disk) byteRange(first, count uint64) (_ diskio.Range, ok bool) {
	size := uint64(d.config.LogicalBlock)
	return diskio.Range{Offset: int64(first * size), N: int64(count * size)}, first+count <= d.sectors
}

func (p *port) decodeTrim(c *command) (fault uint8) {
	const trim = 1
	blocks := int(le.Uint16(c.frame[12:]))
	if c.frame[3] != trim || blocks == 0 || blocks > maxTrimBlocks {
		return faultAborted
	}
	list := make([]byte, blocks*diskio.SectorBytes)
	if p.c.p.RAM().Gather(c.regions, 0, list) < len(list) {
		return faultAborted
	}
	for c.transferred = uint64(len(list)); len(list) > 0; list = list[8:] {
		z, ok := p.disk.byteRange(le.Uint64(list)&(1<<48-1), uint64(le.Uint16(list[6:])))
		if z.Unmap = true; z.N == 0 {
			continue
		}
		if !ok {
			return faultAborted
		}
		// Adjacent ranges of 65,535 sectors end within a block of the host, which neither would free by itself.
		if n := len(c.trim) - 1; n >= 0 && c.trim[n].Offset+c.trim[n].N == z.Offset && c.trim[n].N+z.N <= trimPieceBytes {
			c.trim[n].N += z.N
		} else {
			c.trim = append(c.trim, z)
		}
	}
	return 0
}

func (p *port) submitPiece(c *command) {
	r, n := p.queue.Request(), min(c.left, pieceBytes)
	switch r.DeviceData, r.Op = c, c.op; c.op {
	case diskio.Read:
		r.Read(c.offset, int(n))
	case diskio.Write:
		r.Write(c.offset, int(n))
		if p.c.p.RAM().Gather(c.regions, c.transferred, r.Data) < len(r.Data) { // a damaged page
			p.endAccess(c, faultAborted)
			return
		}
		c.transferred += uint64(n)
		r.Durable = n == c.left && (c.fua || p.disk.writeThrough) // a sync covers the earlier pieces too
	case diskio.Discard:
		for bytes := int64(0); len(c.trim) > 0 && (bytes == 0 || bytes+c.trim[0].N <= trimPieceBytes); c.trim = c.trim[1:] {
			r.Ranges, bytes = append(r.Ranges, c.trim[0]), bytes+c.trim[0].N
		}
	}
	c.offset, c.left = c.offset+n, c.left-n
	p.queue.Submit(r)
	p.queue.Wake()
}

func (p *port) finishPieces(done []*diskio.Request) {
	for _, r := range done {
		c := r.DeviceData.(*command)
		switch {
		case p.halted: // the driver repeats all commands after an error
		case r.Failed && r.Op == diskio.Read:
			p.endAccess(c, faultUncorrectable)
		case r.Failed, r.Op == diskio.Read && !c.deliver(p.c.p.RAM(), r.Data):
			p.endAccess(c, faultAborted)
		case c.left > 0 || len(c.trim) > 0:
			p.submitPiece(c)
		default:
			p.endAccess(c, 0)
		}
	}
	p.run()
}

func (p *port) endAccess(c *command, fault uint8) {
	switch {
	case c.queued:
		p.endQueued(c, fault)
	case fault != 0:
		p.complete(statusReady|statusError, fault, 0, 0)
	case c.pio && c.op == diskio.Read:
		p.completePIO(nil)
	default:
		p.complete(statusReady, 0, 0, 0)
	}
}

// endQueued sends a Set Device Bits frame. An error aborts all queued commands, and leaves their bits in PxSACT
// (section 6.2.2.2).
func (p *port) endQueued(c *command, fault uint8) {
	d, completed, status := p.disk, uint32(1)<<c.tag(), uint8(statusReady)
	if fault != 0 {
		p.cancel()
		completed, status = 0, statusReady|statusError
		p.events, p.halted = p.events|eventTaskError, true
		d.errorLog = [...]byte{0: c.tag(), 2: status, 3: fault, 13: 0}
		copy(d.errorLog[4:11], c.frame[4:])
	}
	d.active, d.accepted = d.active&^completed, d.accepted&^completed
	p.status, p.fault, p.events = p.status&statusBusy|status, fault, p.events|eventDeviceBits
	frame := [8]byte{frameDeviceBits, frameInterrupts, status, fault}
	le.PutUint32(frame[4:], completed)
	p.postBytes(receivedDeviceBits, frame[:])
}
