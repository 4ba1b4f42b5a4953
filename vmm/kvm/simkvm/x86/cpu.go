// Package x86 interprets the x86-64 instructions of the ledger guest, for the simulated KVM.
//
// It has integer instructions, interrupt gates and privilege changes. It has no paging (linear addresses are physical),
// no protection checks, no exceptions, no floating point, and neither the parity nor the auxiliary flag. Any other
// instruction is an error.
package x86

import (
	"bytes"
	"sync/atomic"
)

// Bus is the machine around a CPU. A method may panic to abort an instruction, which can then be executed again.
type Bus interface {
	// RAM returns the memory from addr to the end of its page, or nil if a device is there.
	RAM(addr uint64, write bool) []byte
	Read(addr uint64, size int) uint64
	Write(addr uint64, size int, value uint64)
	In(port uint16, size int) uint64
	Out(port uint16, size int, value uint64)
	ReadMSR(index uint32) uint64
	WriteMSR(index uint32, value uint64)
	CPUID(function, index uint32) [4]uint32
}

// Indexes of CPU.R, as instructions encode them. R8 to R15 follow.
const (
	RAX = iota
	RCX
	RDX
	RBX
	RSP
	RBP
	RSI
	RDI
)

// CPU is the state of one simulated CPU.
type CPU struct {
	Bus    Bus
	R      [16]uint64
	RIP    uint64
	System SystemRegisters
	Halted bool
	// Stop, set by the Bus, ends Run after the current instruction.
	Stop bool

	cf, zf, sf, of bool
	interrupts     bool // IF
	shadow         bool // the last instruction was STI
	next           uint64
	fence          atomic.Uint32
	blocks         [1 << 16]*block // by the low bits of the address
}

// Bits of RFLAGS.
const (
	flagCF    = 1 << 0
	flagFixed = 1 << 1
	flagZF    = 1 << 6
	flagSF    = 1 << 7
	flagIF    = 1 << 9
	flagOF    = 1 << 11
)

// Flags returns RFLAGS.
func (c *CPU) Flags() uint64 {
	return flagFixed | bit(c.cf)*flagCF | bit(c.zf)*flagZF | bit(c.sf)*flagSF | bit(c.interrupts)*flagIF | bit(c.of)*flagOF
}

// SetFlags sets RFLAGS.
func (c *CPU) SetFlags(f uint64) {
	c.cf, c.zf, c.sf, c.interrupts, c.of = f&flagCF != 0, f&flagZF != 0, f&flagSF != 0, f&flagIF != 0, f&flagOF != 0
}

// Interruptible reports whether interrupts are enabled.
func (c *CPU) Interruptible() bool { return c.interrupts }

// Run executes up to n instructions. It returns earlier when the CPU halts, returns from an interrupt, or is stopped.
// It never returns directly after STI, so the interrupt shadow is not part of the saved state.
func (c *CPU) Run(n int) error {
	for c.Stop = false; ; {
		b, err := c.fetch()
		if err != nil {
			return err
		}
		for i := range b.instructions {
			in := &b.instructions[i]
			following := c.RIP + in.length
			c.next, c.shadow = following, false
			in.execute(c, in)
			c.RIP = c.next
			if n--; c.Stop || n <= 0 && !c.shadow {
				return nil
			}
			if c.RIP != following {
				break
			}
		}
	}
}

// fetch returns the decoded instructions at RIP. A cached block is compared with memory, which a reset or a restore
// replaces.
func (c *CPU) fetch() (*block, error) {
	cached, long := &c.blocks[uint16(c.RIP)], c.System.CS.L != 0
	if b := *cached; b != nil && b.long == long && bytes.Equal(b.code, c.code(len(b.code))) {
		return b, nil
	}
	b, err := decodeBlock(c.code(maxBlockBytes), long)
	*cached = b
	return b, err
}

// code returns n bytes at RIP, or fewer at the end of RAM.
func (c *CPU) code(n int) []byte {
	page := c.Bus.RAM(c.RIP, false)
	if len(page) >= n {
		return page[:n]
	}
	rest := c.Bus.RAM(c.RIP+uint64(len(page)), false)
	return append(bytes.Clone(page), rest[:min(len(rest), n-len(page))]...)
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
