package x86

type operandKind uint8

const (
	absent operandKind = iota
	register
	immediate
	relative
	memory
	segment
	control
)

type operand struct {
	kind             operandKind
	bits             uint8 // 0 for an immediate, which is sign-extended to 64
	reg, shift       uint8 // the register, or the base of an address; shift is 8 for AH to BH
	index, scale     uint8
	hasBase, fromRIP bool
	addr32           bool   // the address has 32 bits
	value            uint64 // immediate or displacement
}

// unused returns the number of bits in a uint64 above the operand.
func (o *operand) unused() uint8 { return (64 - o.bits) & 63 }

func (o *operand) mask() uint64 { return ^uint64(0) >> o.unused() }

func (o *operand) signed(v uint64) int64 { return int64(v<<o.unused()) >> o.unused() }

func (o *operand) size() int { return int(o.bits / 8) }

func (c *CPU) address(o *operand) uint64 {
	addr := o.value + c.R[o.index&15]*uint64(o.scale)
	if o.hasBase {
		addr += c.R[o.reg&15]
	} else if o.fromRIP {
		addr += c.next
	}
	if o.addr32 {
		return addr & 0xffff_ffff
	}
	return addr
}

func (c *CPU) get(o *operand) uint64 {
	switch o.kind {
	case register:
		return c.R[o.reg&15] >> (o.shift & 8) & o.mask()
	case memory:
		return c.Bus.Read(c.address(o), o.size())
	case relative:
		return c.next + o.value
	case segment:
		return uint64(c.System.segment(o.reg).Selector)
	case control:
		return c.System.CR[o.reg]
	default:
		return o.value
	}
}

func (c *CPU) set(o *operand, v uint64) {
	switch r := &c.R[o.reg&15]; {
	case o.kind == register && o.bits >= 32:
		*r = v & o.mask()
	case o.kind == register:
		*r = *r&^(o.mask()<<o.shift) | v&o.mask()<<o.shift
	case o.kind == memory:
		c.Bus.Write(c.address(o), o.size(), v)
	case o.kind == segment:
		*c.System.segment(o.reg) = c.descriptor(v)
	case o.kind == control:
		c.System.CR[o.reg] = v
	}
}
