package x86

import (
	"bytes"
	"fmt"
	"slices"

	"golang.org/x/arch/x86/x86asm"
)

const maxBlockBytes = 128

// block is a run of instructions up to the next unconditional jump. It does not depend on its address.
type block struct {
	code         []byte
	long         bool // decoded for 64-bit mode
	instructions []instruction
}

type handler func(*CPU, *instruction)

type instruction struct {
	execute         handler
	dst, src, third operand
	length          uint64
}

// decodeBlock fails only if the first instruction is unsupported: the guest may never reach a later one.
func decodeBlock(code []byte, long bool) (*block, error) {
	b, mode, n := &block{long: long}, 32, 0
	if long {
		mode = 64
	}
	for {
		inst, err := x86asm.Decode(code[n:], mode)
		in, ok := translate(inst)
		if err != nil || !ok {
			break
		}
		b.instructions, n = append(b.instructions, in), n+inst.Len
		if slices.Contains([]x86asm.Op{x86asm.JMP, x86asm.LJMP, x86asm.CALL, x86asm.RET, x86asm.INT, x86asm.IRETQ}, inst.Op) {
			break
		}
	}
	if n == 0 {
		return nil, fmt.Errorf("unsupported instruction % x", code[:min(len(code), 15)])
	}
	b.code = bytes.Clone(code[:n])
	return b, nil
}

func translate(inst x86asm.Inst) (in instruction, ok bool) {
	in.length = uint64(inst.Len)
	for i, to := range []*operand{&in.dst, &in.src, &in.third} {
		if *to, ok = translateOperand(inst, inst.Args[i]); !ok {
			return in, false
		}
	}
	for _, find := range []func(x86asm.Inst) handler{arithmetic, transfer, conditional, system} {
		if in.execute = find(inst); in.execute != nil {
			break
		}
	}
	if unlocked := in.execute; unlocked != nil && hasPrefix(inst, x86asm.PrefixLOCK) {
		// With one running vCPU, LOCK matters only as a barrier towards the device threads.
		in.execute = func(c *CPU, in *instruction) { unlocked(c, in); c.fence.Add(1) }
	}
	return in, in.execute != nil
}

func hasPrefix(inst x86asm.Inst, want x86asm.Prefix) bool {
	return slices.ContainsFunc(inst.Prefix[:], func(p x86asm.Prefix) bool { return p&0xff == want })
}

func translateOperand(inst x86asm.Inst, arg x86asm.Arg) (operand, bool) {
	switch a := arg.(type) {
	case x86asm.Reg:
		return translateRegister(a)
	case x86asm.Imm:
		return operand{kind: immediate, value: uint64(a)}, true
	case x86asm.Rel:
		return operand{kind: relative, value: uint64(a)}, true
	case x86asm.Mem:
		o := operand{kind: memory, bits: uint8(8 * inst.MemBytes), value: uint64(int32(a.Disp)), fromRIP: a.Base == x86asm.RIP}
		o.addr32 = inst.AddrSize == 32
		if opcode := inst.Opcode >> 24; opcode >= 0xa0 && opcode <= 0xa3 { // MOV with a full-width address
			o.value = uint64(a.Disp)
		}
		if base, ok := translateRegister(a.Base); ok {
			o.reg, o.hasBase = base.reg, true
		}
		if index, ok := translateRegister(a.Index); ok {
			o.index, o.scale = index.reg, a.Scale
		}
		return o, a.Segment != x86asm.FS && a.Segment != x86asm.GS && inst.AddrSize != 16
	}
	return operand{}, arg == nil
}

// registerRanges map runs of x86asm's registers to operands, starting with the given one.
var registerRanges = []struct {
	first, last x86asm.Reg
	operand
}{
	{x86asm.AL, x86asm.BL, operand{kind: register, bits: 8}},
	{x86asm.AH, x86asm.BH, operand{kind: register, bits: 8, shift: 8}},
	{x86asm.SPB, x86asm.R15B, operand{kind: register, bits: 8, reg: RSP}},
	{x86asm.AX, x86asm.R15W, operand{kind: register, bits: 16}},
	{x86asm.EAX, x86asm.R15L, operand{kind: register, bits: 32}},
	{x86asm.RAX, x86asm.R15, operand{kind: register, bits: 64}},
	{x86asm.ES, x86asm.DS, operand{kind: segment, bits: 16}},
	{x86asm.CR0, x86asm.CR0, operand{kind: control, bits: 64}},
	{x86asm.CR2, x86asm.CR4, operand{kind: control, bits: 64, reg: 1}},
}

func translateRegister(r x86asm.Reg) (operand, bool) {
	for _, in := range registerRanges {
		if r >= in.first && r <= in.last {
			in.reg += uint8(r - in.first)
			return in.operand, true
		}
	}
	return operand{}, false
}
