package x86

import (
	"math/bits"

	"golang.org/x/arch/x86/x86asm"
)

// transfer returns the handlers that move data or control unconditionally.
func transfer(inst x86asm.Inst) handler {
	switch inst.Op {
	case x86asm.MOVSB, x86asm.STOSB, x86asm.STOSQ:
		if hasPrefix(inst, x86asm.PrefixREP) {
			return (*CPU).repeat
		}
	case x86asm.PUSH, x86asm.POP, x86asm.CALL, x86asm.RET:
		if inst.Mode != 64 {
			return nil
		}
	}
	return transferHandlers[inst.Op]
}

var transferHandlers = map[x86asm.Op]handler{
	x86asm.NOP:    func(*CPU, *instruction) {},
	x86asm.MOV:    (*CPU).move,
	x86asm.MOVZX:  (*CPU).move,
	x86asm.MOVSX:  (*CPU).moveSigned,
	x86asm.MOVSXD: (*CPU).moveSigned,
	x86asm.CDQE:   func(c *CPU, _ *instruction) { c.R[RAX] = uint64(int32(c.R[RAX])) },
	x86asm.LEA:    func(c *CPU, in *instruction) { c.set(&in.dst, c.address(&in.src)) },
	x86asm.BSWAP:  func(c *CPU, in *instruction) { c.set(&in.dst, bits.ReverseBytes64(c.get(&in.dst))>>in.dst.unused()) },
	x86asm.JMP:    func(c *CPU, in *instruction) { c.next = c.get(&in.dst) },
	x86asm.PUSH:   func(c *CPU, in *instruction) { c.push(c.get(&in.dst)) },
	x86asm.POP: func(c *CPU, in *instruction) {
		c.set(&in.dst, c.Bus.Read(c.R[RSP], 8))
		c.R[RSP] += 8
	},
	x86asm.CALL: func(c *CPU, in *instruction) {
		target := c.get(&in.dst)
		c.push(c.next)
		c.next = target
	},
	x86asm.RET: func(c *CPU, in *instruction) {
		c.next = c.Bus.Read(c.R[RSP], 8)
		c.R[RSP] += 8 + in.dst.value
	},
	x86asm.XCHG: func(c *CPU, in *instruction) {
		a, b := c.get(&in.dst), c.get(&in.src)
		c.set(&in.dst, b)
		c.set(&in.src, a)
	},
}

func (c *CPU) move(in *instruction) { c.set(&in.dst, c.get(&in.src)) }

func (c *CPU) moveSigned(in *instruction) { c.set(&in.dst, uint64(in.src.signed(c.get(&in.src)))) }

func (c *CPU) push(v uint64) {
	c.Bus.Write(c.R[RSP]-8, 8, v)
	c.R[RSP] -= 8
}

// repeat executes part of a REP MOVSB or REP STOS, at most to the next page boundary. RIP stays at the instruction
// until RCX is zero.
func (c *CPU) repeat(in *instruction) {
	n, size := c.R[RCX], uint64(1)
	switch {
	case n == 0:
		return
	case in.src.kind == memory:
		if distance := c.R[RDI] - c.R[RSI]; distance > 0 {
			n = min(n, distance) // an overlapping source is read after it was written
		}
		from := c.Bus.RAM(c.R[RSI], false)
		n = uint64(copy(c.Bus.RAM(c.R[RDI], true), from[:min(n, uint64(len(from)))]))
		c.R[RSI] += n
	case in.src.bits == 8:
		to := c.Bus.RAM(c.R[RDI], true)
		n = min(n, uint64(len(to)))
		for i := range n {
			to[i] = byte(c.R[RAX])
		}
	default:
		n, size = 1, uint64(in.src.size())
		c.Bus.Write(c.R[RDI], in.src.size(), c.R[RAX])
	}
	c.R[RDI] += n * size
	if c.R[RCX] -= n; c.R[RCX] != 0 {
		c.next = c.RIP
	}
}

// conditions is indexed by bits 1 to 3 of the opcode. Bit 0 negates the condition.
var conditions = [8]func(*CPU) bool{
	func(c *CPU) bool { return c.of },
	func(c *CPU) bool { return c.cf },
	func(c *CPU) bool { return c.zf },
	func(c *CPU) bool { return c.cf || c.zf },
	func(c *CPU) bool { return c.sf },
	nil, // parity
	func(c *CPU) bool { return c.sf != c.of },
	func(c *CPU) bool { return c.zf || c.sf != c.of },
}

// conditional returns the handlers of Jcc, SETcc and CMOVcc.
func conditional(inst x86asm.Inst) handler {
	opcode := inst.Opcode >> 24
	if opcode == 0x0f {
		opcode = inst.Opcode >> 16
	}
	holds, want := conditions[opcode>>1&7], opcode&1 == 0
	if holds == nil {
		return nil
	}
	switch opcode &^ 15 {
	case 0x70, 0x0f80:
		return func(c *CPU, in *instruction) {
			if holds(c) == want {
				c.next += in.dst.value
			}
		}
	case 0x0f90:
		return func(c *CPU, in *instruction) { c.set(&in.dst, bit(holds(c) == want)) }
	case 0x0f40:
		return func(c *CPU, in *instruction) {
			v := c.get(&in.src)
			if holds(c) != want {
				v = c.get(&in.dst) // a 32-bit destination is zero-extended either way
			}
			c.set(&in.dst, v)
		}
	}
	return nil
}
