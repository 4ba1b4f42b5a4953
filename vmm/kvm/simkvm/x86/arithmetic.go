package x86

import (
	"hash/crc32"
	"math/bits"

	"golang.org/x/arch/x86/x86asm"
)

func arithmetic(inst x86asm.Inst) handler {
	if inst.Op == x86asm.IMUL && inst.Args[1] == nil { // the widening form
		return nil
	}
	if _, inMemory := inst.Args[0].(x86asm.Mem); inst.Op == x86asm.BT && inMemory {
		return nil
	}
	return arithmeticHandlers[inst.Op]
}

var arithmeticHandlers = map[x86asm.Op]handler{
	x86asm.ADD: func(c *CPU, in *instruction) { c.set(&in.dst, c.add(&in.dst, c.get(&in.dst), c.get(&in.src), 0)) },
	x86asm.ADC: func(c *CPU, in *instruction) {
		c.set(&in.dst, c.add(&in.dst, c.get(&in.dst), c.get(&in.src), bit(c.cf)))
	},
	x86asm.SUB: func(c *CPU, in *instruction) { c.set(&in.dst, c.sub(&in.dst, c.get(&in.dst), c.get(&in.src), 0)) },
	x86asm.SBB: func(c *CPU, in *instruction) {
		c.set(&in.dst, c.sub(&in.dst, c.get(&in.dst), c.get(&in.src), bit(c.cf)))
	},
	x86asm.CMP:  func(c *CPU, in *instruction) { c.sub(&in.dst, c.get(&in.dst), c.get(&in.src), 0) },
	x86asm.NEG:  func(c *CPU, in *instruction) { c.set(&in.dst, c.sub(&in.dst, 0, c.get(&in.dst), 0)) },
	x86asm.INC:  func(c *CPU, in *instruction) { c.step(&in.dst, 1) },
	x86asm.DEC:  func(c *CPU, in *instruction) { c.step(&in.dst, ^uint64(0)) },
	x86asm.AND:  func(c *CPU, in *instruction) { c.set(&in.dst, c.logical(&in.dst, c.get(&in.dst)&c.get(&in.src))) },
	x86asm.OR:   func(c *CPU, in *instruction) { c.set(&in.dst, c.logical(&in.dst, c.get(&in.dst)|c.get(&in.src))) },
	x86asm.XOR:  func(c *CPU, in *instruction) { c.set(&in.dst, c.logical(&in.dst, c.get(&in.dst)^c.get(&in.src))) },
	x86asm.TEST: func(c *CPU, in *instruction) { c.logical(&in.dst, c.get(&in.dst)&c.get(&in.src)) },
	x86asm.NOT:  func(c *CPU, in *instruction) { c.set(&in.dst, ^c.get(&in.dst)) },
	x86asm.BT:   func(c *CPU, in *instruction) { c.cf = c.get(&in.dst)>>(c.get(&in.src)%uint64(in.dst.bits))&1 != 0 },

	x86asm.SHL: shift(func(_ *CPU, in *instruction, v, n uint64) (uint64, uint64) {
		return v << n, v >> (uint64(in.dst.bits) - n)
	}),
	x86asm.SHR: shift(func(_ *CPU, _ *instruction, v, n uint64) (uint64, uint64) { return v >> n, v >> (n - 1) }),
	x86asm.SAR: shift(func(_ *CPU, in *instruction, v, n uint64) (uint64, uint64) {
		return uint64(in.dst.signed(v) >> n), uint64(in.dst.signed(v) >> (n - 1))
	}),
	x86asm.SHRD: shift(func(c *CPU, in *instruction, v, n uint64) (uint64, uint64) {
		return v>>n | c.get(&in.src)<<(uint64(in.dst.bits)-n), v >> (n - 1)
	}),
	x86asm.ROL:   (*CPU).rotateLeft,
	x86asm.IMUL:  (*CPU).multiplySigned,
	x86asm.MUL:   (*CPU).multiply,
	x86asm.DIV:   (*CPU).divide,
	x86asm.TZCNT: (*CPU).trailingZeros,
	x86asm.CRC32: (*CPU).crc32,
}

// add and sub work in the top bits of a uint64, where carry and sign are in the same place for every width.
func (c *CPU) add(o *operand, a, b, carry uint64) uint64 {
	n := o.unused()
	a, b = a<<n, b<<n
	sum, out := bits.Add64(a|(1<<n-1), b, carry) // the ones pass the carry up
	c.cf, c.of, c.zf, c.sf = out != 0, int64((a^sum)&(b^sum)) < 0, sum>>n == 0, int64(sum) < 0
	return sum >> n
}

func (c *CPU) sub(o *operand, a, b, borrow uint64) uint64 {
	n := o.unused()
	a, b = a<<n, b<<n
	diff, out := bits.Sub64(a, b, borrow)
	c.cf, c.of, c.zf, c.sf = out != 0, int64((a^b)&(a^diff)) < 0, diff>>n == 0, int64(diff) < 0
	return diff >> n
}

// step adds without changing the carry flag.
func (c *CPU) step(o *operand, by uint64) {
	cf := c.cf
	c.set(o, c.add(o, c.get(o), by, 0))
	c.cf = cf
}

func (c *CPU) logical(o *operand, v uint64) uint64 {
	c.cf, c.of, c.zf, c.sf = false, false, v<<o.unused() == 0, o.signed(v) < 0
	return v
}

// shiftCount returns the last operand, masked as a shift count.
func (c *CPU) shiftCount(in *instruction) uint64 {
	count := &in.src
	if in.third.kind != absent {
		count = &in.third
	}
	return c.get(count) & uint64(max(in.dst.bits, 32)-1)
}

// shift makes a handler from a function that returns the result and, in bit 0, the last bit shifted out.
func shift(f func(c *CPU, in *instruction, v, n uint64) (result, out uint64)) handler {
	return func(c *CPU, in *instruction) {
		v := c.get(&in.dst)
		if n := c.shiftCount(in); n != 0 {
			result, out := f(c, in, v, n)
			c.logical(&in.dst, result)
			c.cf, c.of, v = out&1 != 0, in.dst.signed(v^result) < 0, result
		}
		c.set(&in.dst, v)
	}
}

func (c *CPU) rotateLeft(in *instruction) {
	v, width := c.get(&in.dst), uint64(in.dst.bits)
	if n := c.shiftCount(in); n != 0 {
		result := v<<(n%width) | v>>(width-n%width)
		c.cf, c.of, v = result&1 != 0, in.dst.signed(v^result) < 0, result
	}
	c.set(&in.dst, v)
}

func (c *CPU) multiplySigned(in *instruction) {
	factor := &in.dst
	if in.third.kind != absent {
		factor = &in.third
	}
	a, b := in.dst.signed(c.get(&in.src)), in.dst.signed(c.get(factor))
	high, low := bits.Mul64(uint64(a), uint64(b))
	high -= uint64(a>>63&b + b>>63&a) // correct the high half for signed operands
	c.cf = int64(high) != int64(low)>>63 || in.dst.signed(low) != int64(low)
	c.of = c.cf
	c.set(&in.dst, low)
}

// accumulator returns the halves of the double-width operand of MUL and DIV.
func accumulator(width uint8) (high, low operand) {
	low = operand{kind: register, bits: width, reg: RAX}
	if width == 8 {
		return operand{kind: register, bits: 8, reg: RAX, shift: 8}, low
	}
	return operand{kind: register, bits: width, reg: RDX}, low
}

func (c *CPU) multiply(in *instruction) {
	upper, lower := accumulator(in.dst.bits)
	high, low := bits.Mul64(c.get(&lower)<<in.dst.unused(), c.get(&in.dst))
	c.cf, c.of = high != 0, high != 0
	c.set(&upper, high)
	c.set(&lower, low>>in.dst.unused())
}

// divide panics where a real CPU raises #DE.
func (c *CPU) divide(in *instruction) {
	upper, lower := accumulator(in.dst.bits)
	high, low, divisor := c.get(&upper), c.get(&lower), c.get(&in.dst)
	quotient, _ := bits.Div64(high, low<<in.dst.unused(), divisor)
	quotient >>= in.dst.unused()
	c.set(&lower, quotient)
	c.set(&upper, low-quotient*divisor)
}

func (c *CPU) trailingZeros(in *instruction) {
	v := c.get(&in.src)
	c.cf, c.zf = v == 0, v&1 != 0
	c.set(&in.dst, uint64(min(bits.TrailingZeros64(v), int(in.dst.bits))))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (c *CPU) crc32(in *instruction) {
	crc, v := uint32(c.get(&in.dst)), c.get(&in.src)
	for range in.src.size() {
		crc, v = castagnoli[byte(crc)^byte(v)]^crc>>8, v>>8
	}
	c.set(&in.dst, uint64(crc))
}
