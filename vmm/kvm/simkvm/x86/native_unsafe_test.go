package x86

import (
	"bytes"
	"debug/elf"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/arch/x86/x86asm"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/guests/ledger"
)

// ledgerInstructions returns the distinct 64-bit instructions of the ledger guest, in order.
func ledgerInstructions(t *testing.T) (all [][]byte) {
	f, err := elf.NewFile(bytes.NewReader(ledger.Image()))
	if err != nil {
		t.Fatal(err)
	}
	section := f.Section(".text")
	text, err := section.Data()
	if err != nil {
		t.Fatal(err)
	}
	for at, mode := 0, 64; at < len(text); {
		if section.Addr+uint64(at) == f.Entry {
			mode = 32
		}
		inst, err := x86asm.Decode(text[at:], mode)
		if _, ok := translate(inst); err != nil || !ok {
			t.Fatalf("the interpreter lacks %v at %#x: %v", inst, section.Addr+uint64(at), err)
		}
		if mode == 64 {
			all = append(all, text[at:at+inst.Len])
		} else if inst.Op == x86asm.LJMP {
			mode = 64
		}
		at += inst.Len
	}
	slices.SortFunc(all, bytes.Compare)
	return slices.CompactFunc(all, bytes.Equal)
}

// state is what the native code loads before the instruction and stores after it.
type state struct {
	r     [16]uint64
	flags uint64
}

// wrap returns a Go function in machine code, which runs an instruction on the *state in RAX.
func wrap(instruction []byte) []byte {
	moveAll := func(opcode byte) (code []byte) { // between [RAX+8*r] and every register but RAX and RSP
		for r := byte(RCX); r < 16; r++ {
			if r != RSP {
				code = append(code, 0x48|r>>3<<2, opcode, 0x40|r&7<<3, 8*r)
			}
		}
		return code
	}
	return slices.Concat(
		[]byte{0x55, 0x41, 0x56, 0x50},          // push rbp, r14, rax
		[]byte{0xff, 0xb0, 0x80, 0, 0, 0, 0x9d}, // push [rax+128]; popf
		moveAll(0x8b), []byte{0x48, 0x8b, 0x00}, // and mov rax, [rax]
		instruction,
		[]byte{0x48, 0x87, 0x04, 0x24, 0x8f, 0x00}, // xchg rax, [rsp]; pop [rax]
		moveAll(0x89),
		[]byte{0x9c, 0x8f, 0x80, 0x80, 0, 0, 0}, // pushf; pop [rax+128]
		[]byte{0x41, 0x5e, 0x5d, 0xc3},          // pop r14, rbp; ret
	)
}

// undefinedFlags are those that CPUs may set differently.
var undefinedFlags = map[x86asm.Op]uint64{
	x86asm.SHL: flagOF, x86asm.SHR: flagOF, x86asm.SAR: flagOF, x86asm.SHRD: flagOF, x86asm.ROL: flagOF,
	x86asm.MUL: flagZF | flagSF, x86asm.IMUL: flagZF | flagSF, x86asm.BT: flagSF | flagOF, x86asm.TZCNT: flagSF | flagOF,
	x86asm.DIV: flagCF | flagZF | flagSF | flagOF,
}

// onlyRegisters reports whether an instruction can run natively with random registers.
func onlyRegisters(inst x86asm.Inst, in instruction) bool {
	for _, o := range []operand{in.dst, in.src, in.third} {
		if o.reg == RSP || o.fromRIP || o.kind > immediate && inst.Op != x86asm.LEA {
			return false
		}
	}
	return system(inst) == nil && !slices.Contains([]x86asm.Op{x86asm.JMP, x86asm.CALL, x86asm.RET, x86asm.PUSH, x86asm.POP}, inst.Op)
}

// The interpreter knows every instruction of the guest, and for those that use only registers it computes what this
// host's CPU does.
func TestAgainstTheCPU(t *testing.T) {
	page, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE|unix.PROT_EXEC, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(page)
	closure := new(&page[0])
	native := *(*func(*state))(unsafe.Pointer(&closure))

	const status = flagCF | flagZF | flagSF | flagOF
	random, c, compared := rand.New(rand.NewPCG(1, 1)), new(CPU), 0
	for _, code := range ledgerInstructions(t) {
		inst, _ := x86asm.Decode(code, 64)
		in, _ := translate(inst)
		if !onlyRegisters(inst, in) {
			continue
		}
		copy(page, wrap(code))
		compared++
		for range 200 {
			for i := range c.R {
				edge := uint64(1) << (8<<random.IntN(4) - 1)
				c.R[i] = [...]uint64{0, ^uint64(0), edge, edge - 1, in.src.value, random.Uint64(), random.Uint64()}[random.IntN(7)]
			}
			c.SetFlags(random.Uint64() & status)
			if high, _ := accumulator(in.dst.bits); inst.Op == x86asm.DIV && c.get(&high) >= c.get(&in.dst) {
				continue // #DE
			}
			before := state{c.R, c.Flags()}
			want := before
			native(&want)
			in.execute(c, &in)
			if c.R != want.r || (c.Flags()^want.flags)&status&^undefinedFlags[inst.Op] != 0 {
				t.Fatalf("%v on %x:\n got %x\nwant %x", inst, before, state{c.R, c.Flags()}, want)
			}
		}
	}
	if t.Log(compared, "instructions"); compared < 1000 {
		t.Error("too few instructions were compared")
	}
}

func TestUnsupportedInstructionIsAnError(t *testing.T) {
	nop, pxor := []byte{0x90}, []byte{0x66, 0x0f, 0xef, 0xc0}
	if b, err := decodeBlock(slices.Concat(nop, pxor), true); err != nil || len(b.instructions) != 1 {
		t.Errorf("before it: %+v, %v", b, err)
	}
	if _, err := decodeBlock(pxor, true); err == nil || !strings.Contains(err.Error(), "66 0f ef c0") {
		t.Errorf("at it: %v", err)
	}
}
