package ahci

import (
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// The registers of a port (section 3.3).
const (
	pxCLB  = 0x00
	pxCLBU = 0x04
	pxFB   = 0x08
	pxFBU  = 0x0c
	pxIS   = 0x10
	pxIE   = 0x14
	pxCMD  = 0x18
	pxTFD  = 0x20
	pxSIG  = 0x24
	pxSSTS = 0x28
	pxSCTL = 0x2c
	pxSACT = 0x34
	pxCI   = 0x38

	listAlign   = 0x400
	framesAlign = 0x100

	eventRegisters  = 1 << 0  // DHRS
	eventPIO        = 1 << 1  // PSS
	eventDeviceBits = 1 << 3  // SDBS
	eventBusError   = 1 << 29 // HBFS
	eventTaskError  = 1 << 30 // TFES
	allEvents       = 0x7dc0_007f

	cmdStart     = 1 << 0
	cmdPowered   = 3 << 1 // spun up and powered on, always
	cmdOverride  = 1 << 3
	cmdReceive   = 1 << 4
	cmdSlotShift = 8
	cmdReceiving = 1 << 14
	cmdRunning   = 1 << 15
	cmdWritable  = cmdStart | cmdReceive | 3<<24 // also the ATAPI and LED bits

	controlWritable = 0xfff
	detectMask      = 0xf
	detectReset     = 1
	detectOffline   = 4
	linkUp          = 0x113 // active, at 1.5 Gbit/s, with communication established

	signature     = 0xeb14_0101 // of a device with the packet feature set
	diskSignature = 0x0000_0101
)

// registers are the part of a port that a checkpoint holds.
type registers struct {
	list, frames    uint64 // addresses of the command list and the received FIS area
	events, enabled uint32 // PxIS and PxIE
	command         uint32
	control         uint32
	issued          uint32 // PxCI
	status, fault   uint8  // the device's status and error registers
	slot            uint8  // of the current or last command
	halted          bool   // by an error, until the driver stops the port (section 6.2.2)
}

// port is a port with its drive.
type port struct {
	registers
	c      *Controller
	number int
	disk   *disk // nil for a CD drive
	drive  drive
	medium *diskio.Medium // the medium in the drive on this host, or nil
	queue  *diskio.Queue

	current command
	busy    bool // current is waiting for I/O
}

func (p *port) init(c *Controller, number int, m *diskio.Medium, failed func(diskio.Error)) {
	p.c, p.number, p.medium = c, number, m
	config := diskio.ForDrive(m, failed)
	config.Index = number
	p.queue = diskio.NewQueue(c.p, config, diskio.Device{Finish: p.finishRead, Refill: func() {}, GiveUp: p.failRead})
	p.powerOn()
}

// powerOn leaves the medium in the drive.
func (p *port) powerOn() {
	p.list, p.frames, p.drive = 0, 0, drive{known: p.medium.ID()}
	if p.disk != nil {
		p.disk.diskState = diskState{multiple: maxMultiple, transferMode: ultraDMA | 5}
	}
	p.reset()
}

// reset resets the port as part of a controller reset, which keeps the addresses.
func (p *port) reset() {
	p.stop()
	p.registers = registers{list: p.list, frames: p.frames}
	p.resetDrive()
}

// activate makes the drive use its current medium. If the guest has seen another one, the next command or the one in
// flight signals the change.
func (p *port) activate() {
	p.abandon()
	p.queue.Resume()
	if p.disk != nil {
		p.reissueQueued()
	} else {
		p.queue.Use(p.medium)
		p.drive.insert(p.medium.ID())
	}
	p.run()
}

// abandon ends all I/O without completing it. Activate restarts it.
func (p *port) abandon() {
	p.queue.Abandon()
	p.busy = false
}

// cancel is like abandon, but the I/O is not restarted.
func (p *port) cancel() {
	if p.busy {
		p.status = statusReady
	}
	if p.abandon(); p.disk != nil {
		p.disk.accepted = 0
	}
}

func (p *port) signature() uint32 {
	if p.disk != nil {
		return diskSignature
	}
	return signature
}

func (p *port) read(off uint64) uint32 {
	switch off {
	case pxCLB, pxCLBU:
		return uint32(p.list >> (8 * (off - pxCLB)))
	case pxFB, pxFBU:
		return uint32(p.frames >> (8 * (off - pxFB)))
	case pxIS:
		return p.events
	case pxIE:
		return p.enabled
	case pxCMD:
		v := p.command | cmdPowered | uint32(p.slot)<<cmdSlotShift
		if v&cmdStart != 0 {
			v |= cmdRunning
		}
		if v&cmdReceive != 0 {
			v |= cmdReceiving
		}
		return v
	case pxTFD:
		return uint32(p.fault)<<8 | uint32(p.status)
	case pxSIG:
		return p.signature()
	case pxSACT:
		if p.disk != nil {
			return p.disk.active
		}
	case pxSSTS:
		if detect := p.control & detectMask; detect == detectReset || detect == detectOffline {
			return detect // device present without communication, or port offline
		}
		return linkUp
	case pxSCTL:
		return p.control
	case pxCI:
		return p.issued
	}
	return 0
}

func (p *port) write(off uint64, v uint32) {
	half := func(address *uint64, shift uint64, align uint64) {
		*address = (*address&^(0xffff_ffff<<shift) | uint64(v)<<shift) &^ (align - 1)
	}
	switch off {
	case pxCLB, pxCLBU:
		half(&p.list, 8*(off-pxCLB), listAlign)
	case pxFB, pxFBU:
		half(&p.frames, 8*(off-pxFB), framesAlign)
	case pxIS:
		p.events &^= v
	case pxIE:
		p.enabled = v & allEvents
	case pxCMD:
		if p.command = v & cmdWritable; v&cmdStart == 0 {
			p.stop()
		}
		if v&cmdOverride != 0 {
			p.status &^= statusBusy
		}
	case pxSCTL:
		before := p.control & detectMask
		if p.control = v & controlWritable; v&detectMask == detectReset { // section 10.4.2
			p.stop()
			p.status = statusBusy
		} else if before == detectReset {
			p.resetDrive()
		}
	case pxSACT:
		if p.disk != nil && p.command&cmdStart != 0 {
			p.disk.active |= v
		}
	case pxCI:
		if p.command&cmdStart != 0 {
			p.issued |= v
			p.run()
		}
	}
}

// stop discards all commands. No data of a read in progress reaches guest memory.
func (p *port) stop() {
	if p.cancel(); p.disk != nil {
		p.disk.active = 0
	}
	p.issued, p.slot, p.halted = 0, 0, false
}

func (s *registers) save(b []byte) []byte {
	b = le.AppendUint64(le.AppendUint64(b, s.list), s.frames)
	for _, v := range [...]uint32{s.events, s.enabled, s.command, s.control, s.issued} {
		b = le.AppendUint32(b, v)
	}
	return codec.AppendBool(append(b, s.status, s.fault, s.slot), s.halted)
}

func (s *registers) load(r *codec.Reader) {
	s.list, s.frames = r.U64(), r.U64()
	s.events, s.enabled, s.command, s.control, s.issued = r.U32(), r.U32(), r.U32(), r.U32(), r.U32()
	s.status, s.fault, s.slot, s.halted = r.U8(), r.U8(), r.U8(), r.Bool()
	if s.list%listAlign != 0 || s.frames%framesAlign != 0 || (s.events|s.enabled)&^allEvents != 0 || s.command&^cmdWritable != 0 ||
		s.control&^controlWritable != 0 || s.slot >= slots || s.issued != 0 && s.command&cmdStart == 0 {
		r.Failf("registers of a SATA port: %+v", *s)
	}
}
