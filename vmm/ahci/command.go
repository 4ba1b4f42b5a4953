package ahci

import (
	"math/bits"

	"github.com/pollux-ha/pollux/storage/cdimage"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// The layout of a command in guest memory (section 4.2), and of the frames with which a drive responds (Serial ATA,
// section 10.3).
const (
	headerSize  = 32
	headerCount = 4 // offset of the transferred byte count
	tablePacket = 0x40
	tableList   = 0x80
	regionSize  = 16
	regionBytes = 1<<22 - 1
	// maxRegions exceeds what drivers use: Linux 168, Windows about 260, and firmware one for each 4 MiB.
	maxRegions = 4096

	frameSize       = 20
	frameToDevice   = 0x27
	frameToHost     = 0x34
	framePIO        = 0x5f
	receivedPIO     = 0x20 // offsets in the received FIS area, by frame type
	receivedToHost  = 0x40
	frameIsCommand  = 0x80
	frameInterrupts = 0x40
	frameDataIn     = 0x20
	controlReset    = 0x04
)

// command is the command in a slot.
type command struct {
	header      uint64 // its address
	frame       [frameSize]byte
	packet      [12]byte
	regions     []memory.Segment // the PRDT: where the data goes
	capacity    uint64           // total size of regions
	transferred uint64           // bytes transferred so far
	offset      int64            // next offset in the medium
	left        int64            // bytes remaining

	access                // disks only
	trim   []diskio.Range // ranges remaining
}

// run executes the issued commands in turn, until one has to wait for the medium.
func (p *port) run() {
	for p.c.active && p.c.fn.Master() && p.issued != 0 && !p.halted && !p.busy {
		p.slot = (p.slot + uint8(bits.TrailingZeros32(bits.RotateLeft32(p.issued, -int(p.slot))))) % slots
		if p.current.fetch(p.c.p.RAM(), p.list+uint64(p.slot)*headerSize) {
			p.execute()
		} else {
			p.busError()
		}
	}
	p.c.updateIRQ()
}

// fetch reads a command from guest memory, and reports whether it is valid.
func (c *command) fetch(ram *memory.RAM, header uint64) bool {
	*c = command{header: header, regions: c.regions[:0]}
	var h [16]byte
	if ram.Read(header, h[:]) != nil {
		return false
	}
	regions := int(le.Uint16(h[2:]))
	table, err := ram.View(le.Uint64(h[8:])&^0x7f, uint64(tableList+regions*regionSize))
	if err != nil || regions > maxRegions {
		return false
	}
	copy(c.frame[:], table)
	copy(c.packet[:], table[tablePacket:])
	for e := table[tableList:]; len(e) > 0; e = e[regionSize:] {
		s := memory.Segment{Addr: le.Uint64(e), Len: le.Uint32(e[12:])&regionBytes + 1}
		if !ram.Contains(s.Addr, uint64(s.Len)) {
			return false
		}
		c.regions, c.capacity = append(c.regions, s), c.capacity+uint64(s.Len)
	}
	return c.frame[0] == frameToDevice
}

func (p *port) busError() { p.events, p.halted = p.events|eventBusError, true }

// transfer copies data to the guest. Excess data is dropped without an overflow error, for which Windows would reset
// the port.
func (p *port) transfer(data []byte) {
	p.current.deliver(p.c.p.RAM(), data)
}

func (c *command) deliver(ram *memory.RAM, data []byte) (ok bool) {
	n := ram.Scatter(c.regions, c.transferred, data)
	c.transferred += uint64(n)
	return n == len(data)
}

// post writes a frame to the received FIS area. As on a real bus, a write to unmapped memory is lost.
func (p *port) post(at uint64, frame [frameSize]byte) { p.postBytes(at, frame[:]) }

func (p *port) postBytes(at uint64, frame []byte) {
	if p.command&cmdReceive != 0 {
		_ = p.c.p.RAM().Write(p.frames+at, frame)
	}
}

// postPIOSetup posts the PIO Setup frame that precedes non-DMA data. after is the status once the data is transferred.
func (p *port) postPIOSetup(after uint8) {
	f := [frameSize]byte{0: framePIO, 1: frameInterrupts | frameDataIn, 2: statusReady | statusData, 15: after}
	le.PutUint16(f[16:], uint16(min(p.current.transferred, 0xfffe)))
	p.post(receivedPIO, f)
	p.events |= eventPIO
}

// complete ends the command with a Register frame. count and lba are the task file's.
func (p *port) complete(status, fault, count uint8, lba uint32) {
	p.post(receivedToHost, [frameSize]byte{0: frameToHost, 1: frameInterrupts, 2: status, 3: fault, 4: byte(lba), 5: byte(lba >> 8), 6: byte(lba >> 16), 12: count})
	p.end(status, fault)
	p.events |= eventRegisters // also after an error: SeaBIOS before 1.16.3 ignores TFES
}

// completePIO ends the command with its final data.
func (p *port) completePIO(data []byte) {
	p.transfer(data)
	p.postPIOSetup(statusReady)
	p.end(statusReady, 0)
}

// end frees the command's slot. After an error the slot stays issued and PxCMD names it, which is how Windows finds the
// command.
func (p *port) end(status, fault uint8) {
	p.status, p.fault, p.busy = status, fault, false
	if p.c.p.RAM().Write(p.current.header+headerCount, le.AppendUint32(nil, uint32(p.current.transferred))) != nil {
		p.busError()
	} else if status&statusError != 0 {
		p.events, p.halted = p.events|eventTaskError, true
	} else {
		p.issued &^= 1 << p.slot
	}
}

// readBlocks starts a read. It proceeds in pieces, because firmware requests 128 MiB at once.
func (p *port) readBlocks(e extent) {
	c := &p.current
	c.offset, c.left = int64(e.first)*cdimage.Block, int64(e.blocks)*cdimage.Block
	if uint64(c.left) > c.capacity {
		p.endPacket(invalidField)
		return
	}
	p.busy, p.status = true, statusBusy
	p.readPiece()
}

func (p *port) readPiece() {
	r := p.queue.Request()
	r.Read(p.current.offset, int(min(p.current.left, diskio.MaxTakeBytes)))
	p.queue.Submit(r)
	p.queue.Wake()
}

// finishRead delivers the piece that was being read, unless it was abandoned.
func (p *port) finishRead(done []*diskio.Request) {
	for _, r := range done {
		if r.Failed {
			p.failRead()
			return
		}
		c := &p.current
		p.transfer(r.Data)
		if c.offset, c.left = c.offset+int64(len(r.Data)), c.left-int64(len(r.Data)); c.left > 0 {
			p.readPiece()
			return
		}
		p.endPacket(good)
		p.run()
	}
}

// failRead ends a read that has failed or timed out.
func (p *port) failRead() {
	p.endPacket(readError)
	p.run()
}
