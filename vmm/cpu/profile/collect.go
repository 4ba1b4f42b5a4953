package profile

import "github.com/pollux-ha/pollux/vmm/cpu"

// CPUID collects all leaves of a CPU, using cpuid to execute the instruction. It omits what would identify the machine
// or the core: the serial number and APIC IDs.
func CPUID(cpuid func(function, index uint32) (eax, ebx, ecx, edx uint32)) []cpu.Leaf {
	const limit = 0x80 // leaves per range, and indexes per leaf; current CPUs have 0x29 and 63
	get := func(function, index uint32) cpu.Leaf {
		l := cpu.Leaf{Function: function, Index: index, Indexed: indexes[function] != nil}
		l.EAX, l.EBX, l.ECX, l.EDX = cpuid(function, index)
		return l
	}
	var out []cpu.Leaf
	for _, first := range []uint32{0, hypervisorLeaf, 0x8000_0000} {
		last := get(first, 0).EAX
		if first == hypervisorLeaf {
			if get(1, 0).ECX&(1<<31) == 0 {
				continue // without a hypervisor the CPU returns garbage
			}
			last = first // its name is enough
		}
		if last < first || last >= first+limit {
			continue
		}
		for function := first; function <= last; function++ {
			more, zero := indexes[function], get(function, 0)
			for index := range uint32(limit) {
				l := get(function, index)
				out = append(out, l)
				if more == nil || !more(index, zero, l) {
					break
				}
			}
		}
	}
	return Anonymous(out)
}

const hypervisorLeaf = 0x4000_0000

// indexes has a function for each leaf with subleaves that reports whether another one follows. l is the current
// subleaf, and zero subleaf 0 (Intel SDM volume 2, CPUID; AMD APM volume 3, appendix E).
var indexes = map[uint32]func(index uint32, zero, l cpu.Leaf) bool{
	4: isCache, 0x8000_001d: isCache,
	0xb: isLevel, 0x1f: isLevel, 0x8000_0026: isLevel,
	7: counted, 0x14: counted, 0x17: counted, 0x18: counted, 0x1d: counted, 0x20: counted, 0x24: counted,
	0xd: upTo(62), 0xf: upTo(1), 0x10: upTo(5), 0x12: upTo(3), 0x1e: upTo(1), 0x23: upTo(5), 0x8000_0020: upTo(5),
}

func isCache(_ uint32, _, l cpu.Leaf) bool        { return l.EAX&0x1f != 0 }
func isLevel(_ uint32, _, l cpu.Leaf) bool        { return l.ECX&0xff00 != 0 }
func counted(index uint32, zero, _ cpu.Leaf) bool { return index < zero.EAX }
func upTo(last uint32) func(uint32, cpu.Leaf, cpu.Leaf) bool {
	return func(index uint32, _, _ cpu.Leaf) bool { return index < last }
}

// Anonymous removes what is specific to one machine or core from leaves, and drops empty leaves.
func Anonymous(leaves []cpu.Leaf) []cpu.Leaf {
	var out []cpu.Leaf
	for _, l := range leaves {
		switch l.Function {
		case 1:
			l.EBX &= 0x00ff_ffff // the APIC ID
		case 3:
			continue // the serial number
		case 0xb, 0x1f, 0x8000_0026:
			l.EDX = 0
		case 0x8000_001e:
			l.EAX, l.EBX, l.ECX = 0, l.EBX&^0xff, l.ECX&^0xff
		}
		if l.EAX|l.EBX|l.ECX|l.EDX != 0 {
			out = append(out, l)
		}
	}
	return out
}
