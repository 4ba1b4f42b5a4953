package simkvm

import (
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/kvm/simkvm/x86"
)

// The methods in this file implement x86.Bus.

func (c *vcpu) RAM(addr uint64, write bool) []byte {
	for i := range c.vm.slots {
		s := &c.vm.slots[i]
		if offset := addr - s.addr; offset < uint64(len(s.memory)) {
			page := offset / pageSize
			if write && s.dirty != nil {
				s.dirty[page/64] |= 1 << (page % 64)
			}
			return s.memory[offset : (page+1)*pageSize]
		}
	}
	return nil
}

func (c *vcpu) Read(addr uint64, size int) uint64 {
	switch b := c.RAM(addr, false); {
	case len(b) >= size:
		return load(b, size)
	case b != nil: // crosses a page boundary
		return c.Read(addr, size/2) | c.Read(addr+uint64(size/2), size/2)<<(4*size)
	}
	return c.readDevice(c.exitMMIO(addr, size, read), size)
}

func (c *vcpu) Write(addr uint64, size int, v uint64) {
	switch b := c.RAM(addr, true); {
	case len(b) >= size:
		store(b, size, v)
	case b != nil:
		c.Write(addr, size/2, v)
		c.Write(addr+uint64(size/2), size/2, v>>(4*size))
	case addr == ioapicSelect, addr == ioapicWindow:
		c.vm.writeIOAPIC(addr, uint32(v))
	default:
		if fd, ok := c.vm.ioEvents[addr]; ok {
			_, _ = unix.Write(fd, le.AppendUint64(nil, 1)) // fails only if the counter is full, and thus already signaled
		} else {
			store(c.exitMMIO(addr, size, write), size, v)
		}
	}
}

func (c *vcpu) In(port uint16, size int) uint64 {
	return c.readDevice(c.exitIO(port, size, read), size)
}

func (c *vcpu) Out(port uint16, size int, v uint64) {
	const masterPICMask, slavePICMask = 0x21, 0xa1 // KVM handles these itself
	if port != masterPICMask && port != slavePICMask {
		store(c.exitIO(port, size, write), size, v)
	}
}

// Directions of an access.
const (
	read = iota
	write
)

// exitMMIO and exitIO describe an access in struct kvm_run, and return the buffer for its data.
func (c *vcpu) exitMMIO(addr uint64, size int, direction byte) []byte {
	e := c.exit(exitMMIO)
	le.PutUint64(e, addr)
	le.PutUint32(e[16:], uint32(size))
	e[20] = direction
	return e[8:]
}

func (c *vcpu) exitIO(port uint16, size int, direction byte) []byte {
	e := c.exit(exitIO)
	e[0], e[1] = direction, byte(size)
	le.PutUint16(e[2:], port)
	le.PutUint32(e[4:], 1)
	le.PutUint64(e[8:], pageSize)
	return c.shared[pageSize:]
}

// readDevice aborts the instruction's first attempt. The second one finds the value in data, and does not exit.
func (c *vcpu) readDevice(data []byte, size int) uint64 {
	if !c.reading {
		c.reading = true
		panic(deviceRead{})
	}
	c.reading, c.exited = false, false
	return load(data, size)
}

// load and store use one access of the full width, because device threads share the memory.
func load(b []byte, size int) uint64 {
	switch size {
	case 8:
		return le.Uint64(b)
	case 4:
		return uint64(le.Uint32(b))
	case 2:
		return uint64(le.Uint16(b))
	}
	return uint64(b[0])
}

func store(b []byte, size int, v uint64) {
	switch size {
	case 8:
		le.PutUint64(b, v)
	case 4:
		le.PutUint32(b, uint32(v))
	case 2:
		le.PutUint16(b, uint16(v))
	default:
		b[0] = byte(v)
	}
}

const (
	msrAPICBase = 0x1b
	msrX2APIC   = 0x800
	msrEFER     = 0xc000_0080
)

func (c *vcpu) ReadMSR(index uint32) uint64 {
	switch {
	case index == x86.MSRTSC:
		return now() + c.tscOffset
	case index == msrAPICBase:
		return c.cpu.System.APICBase
	case index == msrEFER:
		return c.cpu.System.EFER
	case index-msrX2APIC < apicRegisters:
		return uint64(c.apic.save(now())[index-msrX2APIC].value)
	}
	return c.msrs[index]
}

func (c *vcpu) WriteMSR(index uint32, v uint64) {
	switch {
	case index == x86.MSRTSC:
		c.tscOffset = v - now()
	case index == msrAPICBase:
		c.cpu.System.APICBase = v
	case index == msrEFER:
		c.cpu.System.EFER = v
	case index-msrX2APIC < apicRegisters:
		c.apic.write(index-msrX2APIC, uint32(v), now())
	default:
		c.msrs[index] = v
	}
}

func (c *vcpu) CPUID(function, index uint32) [4]uint32 {
	for _, e := range c.cpuid {
		if e.function == function && (e.index == index || e.flags&1 == 0) {
			return e.registers
		}
	}
	return [4]uint32{}
}
