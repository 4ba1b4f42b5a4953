package x86

import (
	"math/rand/v2"

	"golang.org/x/arch/x86/x86asm"
)

// SystemRegisters has the layout of struct kvm_sregs.
type SystemRegisters struct {
	CS, DS, ES, FS, GS, SS, TR, LDT Segment
	GDT, IDT                        struct{ Base, Limit uint64 }
	CR                              [5]uint64 // 0, 2, 3, 4 and 8
	EFER, APICBase                  uint64
	InterruptBitmap                 [4]uint64
}

// Segment has the layout of struct kvm_segment.
type Segment struct {
	Base                                           uint64
	Limit                                          uint32
	Selector                                       uint16
	Type, Present, DPL, DB, S, L, G, AVL, Unusable uint8
}

// MSRTSC is the register that RDTSC reads from the Bus.
const MSRTSC = 0x10

func (s *SystemRegisters) segment(number uint8) *Segment {
	return [...]*Segment{&s.ES, &s.CS, &s.SS, &s.DS}[number]
}

func system(inst x86asm.Inst) handler { return systemHandlers[inst.Op] }

var systemHandlers = map[x86asm.Op]handler{
	x86asm.CLI:   func(c *CPU, _ *instruction) { c.interrupts = false },
	x86asm.STI:   func(c *CPU, _ *instruction) { c.interrupts, c.shadow = true, true },
	x86asm.HLT:   func(c *CPU, _ *instruction) { c.Halted, c.Stop = true, true },
	x86asm.IN:    func(c *CPU, in *instruction) { c.set(&in.dst, c.Bus.In(uint16(c.get(&in.src)), in.dst.size())) },
	x86asm.OUT:   func(c *CPU, in *instruction) { c.Bus.Out(uint16(c.get(&in.dst)), in.src.size(), c.get(&in.src)) },
	x86asm.RDTSC: func(c *CPU, _ *instruction) { c.readMSR(MSRTSC) },
	x86asm.RDMSR: func(c *CPU, _ *instruction) { c.readMSR(uint32(c.R[RCX])) },
	x86asm.WRMSR: func(c *CPU, _ *instruction) { c.Bus.WriteMSR(uint32(c.R[RCX]), c.R[RDX]<<32|c.R[RAX]&0xffff_ffff) },
	x86asm.LGDT:  func(c *CPU, in *instruction) { c.System.GDT.Base, c.System.GDT.Limit = c.table(&in.dst) },
	x86asm.LIDT:  func(c *CPU, in *instruction) { c.System.IDT.Base, c.System.IDT.Limit = c.table(&in.dst) },
	x86asm.LTR:   func(c *CPU, in *instruction) { c.System.TR = c.descriptor(c.get(&in.dst)) },
	x86asm.LJMP:  func(c *CPU, in *instruction) { c.System.CS, c.next = c.descriptor(in.dst.value), in.src.value },
	x86asm.INT:   func(c *CPU, in *instruction) { c.next = c.enterGate(uint8(in.dst.value), c.next) },
	x86asm.IRETQ: (*CPU).interruptReturn,
	x86asm.CPUID: func(c *CPU, _ *instruction) {
		r := c.Bus.CPUID(uint32(c.R[RAX]), uint32(c.R[RCX]))
		c.R[RAX], c.R[RBX], c.R[RCX], c.R[RDX] = uint64(r[0]), uint64(r[1]), uint64(r[2]), uint64(r[3])
	},
	x86asm.RDRAND: func(c *CPU, in *instruction) {
		c.set(&in.dst, rand.Uint64())
		c.cf, c.zf, c.sf, c.of = true, false, false, false
	},
}

func (c *CPU) readMSR(index uint32) {
	v := c.Bus.ReadMSR(index)
	c.R[RDX], c.R[RAX] = v>>32, v&0xffff_ffff
}

func (c *CPU) table(o *operand) (base, limit uint64) {
	addr := c.address(o)
	return c.Bus.Read(addr+2, 4<<c.System.CS.L), c.Bus.Read(addr, 2)
}

// descriptor loads the fields of a GDT entry that the interpreter uses (Intel SDM volume 3, 3.4.5).
func (c *CPU) descriptor(selector uint64) Segment {
	d := c.Bus.Read(c.System.GDT.Base+selector&0xfff8, 8)
	return Segment{Selector: uint16(selector), Base: d>>16&0xff_ffff | d>>56<<24, DPL: uint8(d >> 45 & 3), L: uint8(d >> 53 & 1)}
}

// Interrupt delivers an external interrupt.
func (c *CPU) Interrupt(vector uint8) {
	c.RIP = c.enterGate(vector, c.RIP)
	c.Halted = false
}

// enterGate pushes a 64-bit interrupt frame and returns the handler's address (Intel SDM volume 3, 6.14).
func (c *CPU) enterGate(vector uint8, returnTo uint64) uint64 {
	s := &c.System
	gate := c.Bus.Read(s.IDT.Base+16*uint64(vector), 8)
	cs, ss, stack := c.descriptor(gate>>16), s.SS, c.R[RSP]
	if cs.DPL < s.CS.DPL {
		ss, stack = Segment{}, c.Bus.Read(s.TR.Base+4, 8)
	}
	stack &^= 15
	for _, v := range [...]uint64{uint64(s.SS.Selector), c.R[RSP], c.Flags(), uint64(s.CS.Selector), returnTo} {
		stack -= 8
		c.Bus.Write(stack, 8, v)
	}
	s.CS, s.SS, c.R[RSP], c.interrupts = cs, ss, stack, false
	return gate&0xffff | gate>>48<<16
}

func (c *CPU) interruptReturn(*instruction) {
	var frame [5]uint64
	for i := range frame {
		frame[i] = c.Bus.Read(c.R[RSP]+8*uint64(i), 8)
	}
	cs, ss := c.descriptor(frame[1]), c.descriptor(frame[4])
	c.next, c.System.CS, c.R[RSP], c.System.SS = frame[0], cs, frame[3], ss
	c.SetFlags(frame[2])
	c.Stop = true // another interrupt may be pending
}
