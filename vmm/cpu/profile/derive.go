package profile

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// Settings are the host settings that change what KVM offers to guests. The zero value is a default installation.
type Settings struct {
	TSX            bool // tsx=on: TSX stays enabled where the kernel could disable it
	MitigationsOff bool // mitigations=off
	IgnoreMSRs     bool // kvm.ignore_msrs=1: KVM claims to have every register
}

// Derive computes what a kernel's KVM makes of a CPU, and returns both halves of the profile.
//
// It omits what no rule covers: the leaves of performance counters, tracing, SGX, AMX and SEV (0xa, 0x12, 0x14, 0x1d,
// 0x1e, 0x24, 0x8000000a, 0x8000001f, 0x80000022), which are hidden from guests, and the values of capabilities that
// are not boolean.
func Derive(p Processor, k Kernel, s Settings) *Profile {
	d := derivation{Processor: p, Kernel: k, Settings: s, raw: map[[2]uint32]cpu.Leaf{}}
	for _, l := range p.CPUID {
		d.raw[[2]uint32{l.Function, l.Index}] = l
	}
	zero, one := d.at(0, 0), d.at(1, 0)
	d.amd = zero.ECX != 0x6c65746e // "ntel", the end of GenuineIntel
	d.family, d.model = int(one.EAX>>8&0xf), int(one.EAX>>4&0xf|one.EAX>>12&0xf0)
	if d.family == 0xf {
		d.family += int(one.EAX >> 20 & 0xff)
	}
	d.offer()
	out := &Profile{Notes: []string{"Derived from the rules of " + k.Name + "."}, Processor: p}
	out.KVM = KVM{Kernel: k.Release, CPUID: d.leaves(), Capabilities: d.capabilities(), MSRs: d.registers()}
	out.KVM.Features = []Value{{cpu.MSRArchCaps, d.archCapabilities()}}
	if s.IgnoreMSRs {
		out.KVM.Parameters = []Parameter{{"kvm.ignore_msrs", "Y"}}
	}
	return out
}

// derivation is a CPU under a kernel.
type derivation struct {
	Processor
	Kernel
	Settings
	raw           map[[2]uint32]cpu.Leaf
	amd           bool
	family, model int
	offered       map[cpu.Bit]bool // what KVM offers to guests
}

func (d *derivation) at(function, index uint32) cpu.Leaf {
	if l, ok := d.raw[[2]uint32{function, index}]; ok {
		return l
	}
	return cpu.Leaf{Function: function, Index: index, Indexed: indexes[function] != nil}
}

// rule returns this kernel's letter in a row that has one for each of Kernels.
func (d *derivation) rule(letters string) byte { return letters[d.column] }

// bit finds a feature that the tables and rules name.
func bit(name string) cpu.Bit {
	b, ok := cpu.FindBit(name)
	if !ok {
		panic("there is no feature " + name)
	}
	return b
}

// has reports whether the CPU itself has a feature.
func (d *derivation) has(name string) bool {
	b := bit(name)
	l := d.at(b.Function, b.Index)
	return *l.Register(b.Register)&b.Mask != 0
}

func (d *derivation) hasBug(name string) bool { return slices.Contains(d.Bugs, name) }

func (d *derivation) offers(name string) bool { return d.offered[bit(name)] }

// vmx reports whether a secondary VMX control can be enabled (Intel SDM volume 3, table 25-7). If that is unknown, the
// CPU is assumed to have those of its generation: all but TSC scaling.
func (d *derivation) vmx(control int) bool {
	const tscScaling = 25
	allowed := d.register(ownVMX2)
	if allowed == 0 {
		return control != tscScaling
	}
	return allowed>>(32+control)&1 != 0
}

// dropped returns the features that the CPU has and the kernel disables.
//
// Sources: arch/x86/kernel/cpu/amd.c (fix_erratum_1386, init_spectral_chicken, check_rdseed_microcode),
// arch/x86/mm/init.c (invlpg_miss_ids), arch/x86/kernel/cpu/tsx.c.
func (d *derivation) dropped() []string {
	var list []string
	microcode, _ := strconv.ParseUint(strings.TrimPrefix(d.Microcode, "0x"), 16, 64) // unknown counts as old
	if d.amd && d.family == 0x17 {
		fixed := d.model == 0x31 && microcode >= 0x0830_1052 || d.model == 0x01 && microcode >= 0x0800_126e
		if r := d.rule(".x.xxxxmm"); r == 'x' || r == 'm' && !fixed {
			list = append(list, "xsaves")
		}
	}
	if d.amd && d.family == 0x1a && d.rule(".......xx") == 'x' && microcode < 0x0b00_215a {
		list = append(list, "rdseed")
	}
	if fixed, ok := map[int]uint64{0x97: 0x2e, 0x9a: 0x42c, 0xbe: 0x11, 0xb7: 0x118, 0xba: 0x4117, 0xbf: 0x2e}[d.model]; ok && !d.amd {
		if r := d.rule("xx.xmxxmm"); r == 'x' || r == 'm' && microcode < fixed {
			list = append(list, "pcid")
		}
	}
	if d.register(ownArchCaps)&tsxCtrl != 0 && !d.TSX {
		list = append(list, "hle", "rtm")
	}
	return list
}

// offer computes what KVM offers: kvm_set_cpu_caps, and the additions of its Intel and AMD modules.
func (d *derivation) offer() {
	d.offered = map[cpu.Bit]bool{}
	for _, r := range features {
		for _, name := range r.words {
			if mark := d.rule(r.marks); mark == 'e' || mark == 'x' && d.has(name) {
				d.offered[bit(name)] = true
			}
		}
	}
	enable := func(on bool, names string) {
		for name := range strings.FieldsSeq(names) {
			if on {
				d.offered[bit(name)] = true
			}
		}
	}
	disable := func(on bool, names string) {
		for name := range strings.FieldsSeq(names) {
			if on {
				delete(d.offered, bit(name))
			}
		}
	}
	disable(true, strings.Join(d.dropped(), " "))

	// Intel and AMD have different bits for the same mitigations, and KVM offers both.
	ibrs, ibpb := d.has("spec_ctrl") || d.has("amd_ibrs"), d.has("spec_ctrl") || d.has("amd_ibpb")
	stibp := d.has("intel_stibp") || d.has("amd_stibp")
	if d.rule("........x") == 'x' {
		enable(d.has("ibpb_ret") && d.has("amd_ibpb") && d.has("amd_ibrs"), "spec_ctrl")
		enable(d.has("spec_ctrl") && !d.hasBug("eibrs_pbrsb"), "ibpb_ret")
	} else {
		enable(ibrs && ibpb, "spec_ctrl")
	}
	enable(stibp, "intel_stibp amd_stibp")
	enable(d.has("amd_ssbd"), "ssbd")
	enable(ibpb, "amd_ibpb")
	enable(ibrs, "amd_ibrs")
	enable(d.has("ssbd"), "amd_ssbd")
	enable(!d.hasBug("spec_store_bypass"), "ssb_no")
	switchable := d.amd && d.family >= 0x15 && d.family <= 0x17 && !d.has("amd_ssbd") && !d.has("virt_ssbd") // by LS_CFG
	if d.extendedLeaves >= 0x8000_0021 {
		enable(true, "lfence_rdtsc")
		enable(!d.hasBug("null_seg"), "null_sel_clr_base")
	}

	if d.amd && !d.has("hypervisor") {
		// Kernels that know of a vulnerability mark older CPUs as unaffected (tsa_init in arch/x86/kernel/cpu/amd.c),
		// and for others report what their microcode does without announcing it (init_amd in the same file).
		enable(d.family < 0x19 && d.rule("....x..xx") == 'x' || d.family > 0x19 && d.rule("....x...x") == 'x', "tsa_sq_no tsa_l1_no")
		enable(d.family == 0x17 && d.has("amd_ibpb") && d.rule("x..x..xxx") == 'x', "ibpb_brtype")
	}
	if d.amd {
		enable(true, "svm")
		enable(switchable || d.has("amd_ssbd"), "virt_ssbd")
		disable(true, "bus_lock_detect ibt waitpkg")
		return
	}
	enable(true, "vmx")
	disable(!d.vmx(3), "rdtscp rdpid")
	disable(!d.vmx(12), "invpcid")
	disable(!d.vmx(20), "xsaves")
	disable(!d.vmx(26), "waitpkg")
	enable(d.vmx(2), "umip") // emulated, by exits for descriptor tables
}

// archCapabilities models kvm_get_arch_capabilities.
func (d *derivation) archCapabilities() uint64 {
	own := d.register(ownArchCaps)
	v := own&d.archCaps | pschangeNo
	if !d.MitigationsOff || !d.hasBug("l1tf") {
		v |= skipL1D
	}
	for _, r := range unaffectedBits {
		if n, _ := strconv.Atoi(r.words[1]); d.rule(r.marks) == 'x' && !d.hasBug(r.words[0]) {
			v |= 1 << n
		}
	}
	if own&gdsCtrl != 0 && d.archCaps&gdsNo != 0 && !d.MitigationsOff {
		v |= gdsNo // by microcode
	}
	switch {
	case !d.offers("rtm"):
		v &^= taaNo
	case !d.hasBug("taa"):
		v |= taaNo
	}
	return v
}

// leaves models __do_cpuid_func for the relevant leaves.
func (d *derivation) leaves() []cpu.Leaf {
	var out []cpu.Leaf
	add := func(l cpu.Leaf) { out = append(out, l) }
	// override puts what KVM offers into a register of a leaf.
	override := func(l *cpu.Leaf, registers ...int) {
		for _, r := range registers {
			*l.Register(r) = 0
		}
		for b := range d.offered {
			if b.Function == l.Function && b.Index == l.Index && slices.Contains(registers, b.Register) {
				*l.Register(b.Register) |= b.Mask
			}
		}
	}
	const eax, ebx, ecx, edx = 0, 1, 2, 3

	zero := d.at(0, 0)
	zero.EAX = min(zero.EAX, d.basicLeaves)
	add(zero)
	one := d.at(1, 0)
	override(&one, ecx, edx)
	add(one)
	add(d.at(2, 0))
	for i := uint32(0); d.at(4, i).EAX&0x1f != 0; i++ {
		add(d.at(4, i))
	}
	add(cpu.Leaf{Function: 6, EAX: 4})
	seven := d.at(7, 0)
	seven.EAX = min(seven.EAX, d.sevenIndexes)
	last := seven.EAX
	override(&seven, ebx, ecx, edx)
	add(seven)
	for i := uint32(1); i <= last; i++ {
		l := cpu.Leaf{Function: 7, Index: i, Indexed: true}
		override(&l, eax, edx)
		add(l)
	}
	for _, l := range d.xsave() {
		if l.Index == 1 {
			override(&l, eax)
		}
		add(l)
	}

	add(cpu.Leaf{Function: 0x4000_0000, EAX: 0x4000_0001, EBX: 0x4b4d564b, ECX: 0x564b4d56, EDX: 0x4d})
	add(cpu.Leaf{Function: 0x4000_0001, EAX: kvmFeatures})

	ext := d.at(0x8000_0000, 0)
	if ext.EAX = min(ext.EAX, d.extendedLeaves); ext.EAX >= 0x8000_001d && d.extendedLeaves >= 0x8000_0021 {
		ext.EAX = max(ext.EAX, 0x8000_0021)
	}
	add(ext)
	for function := uint32(0x8000_0001); function <= ext.EAX; function++ {
		l := d.at(function, 0)
		switch function {
		case 0x8000_0001:
			repeated := l.EDX & amdRepeats
			l.EBX &^= 0x0fff_0000
			override(&l, ecx, edx)
			l.EDX |= repeated
		case 0x8000_0005:
			if d.rule("...x.xxxx") != 'x' {
				continue
			}
		case 0x8000_0006:
			l.EDX &^= 3 << 16
		case 0x8000_0007:
			l = cpu.Leaf{Function: function}
			override(&l, edx)
		case 0x8000_0008:
			l.EAX = d.widths(l.EAX)
			l.EDX = 0
			override(&l, ebx)
		case 0x8000_001d:
			for i := uint32(0); d.at(function, i).EAX&0x1f != 0; i++ {
				add(d.at(function, i))
			}
			continue
		case 0x8000_0021:
			l = cpu.Leaf{Function: function}
			override(&l, eax, ecx)
		default:
			continue
		}
		add(l)
	}
	return out
}

// kvmFeatures is leaf 0x40000001, which is the same in all of Kernels.
const kvmFeatures = 0x0100_7efb

// amdRepeats are the features of leaf 1 that AMD repeats in leaf 0x80000001.
const amdRepeats = 0x0183_f3ff

// widths returns EAX of leaf 0x80000008.
func (d *derivation) widths(eax uint32) uint32 {
	physical, linear, mapped := eax&0xff, max(eax>>8&0xff, 48), eax>>16&0xff
	switch d.addresses {
	case mappedOnly:
		if mapped == 0 {
			mapped = physical
		}
		return mapped | linear<<8
	case widthOnly:
		return physical | linear<<8
	}
	// Five-level paging depends on EPT on Intel, and on the host's paging on AMD.
	if five := d.register(ownEPT)>>7&1 != 0 || d.amd && d.has("la57"); !five {
		return physical | linear<<8 | min(physical, 48)<<16
	}
	return physical | linear<<8 | physical<<16
}

// Components of XSAVE (Intel SDM volume 1, 13.1).
const (
	xAVX, xPKRU        = 1 << 2, 1 << 9
	xAVX512            = 7 << 5
	xUserCET, xKernCET = 1 << 11, 1 << 12
)

// components returns the bits of XCR0 and XSS that KVM supports for guests.
func (d *derivation) components() (xcr0, xss uint64) {
	xcr0 = uint64(d.at(0xd, 0).EAX) & (3 | xAVX | xAVX512 | xPKRU)
	if !d.offers("xsave") {
		return 0, 0
	}
	if d.offers("xsaves") && (d.offers("shstk") || d.offers("ibt")) {
		xss = xUserCET | xKernCET
	}
	return xcr0, xss
}

// xsave returns leaf 0xd.
func (d *derivation) xsave() []cpu.Leaf {
	xcr0, xss := d.components()
	if xcr0 == 0 {
		return nil
	}
	size, compact := uint32(576), uint32(576)
	var parts []cpu.Leaf
	for all := (xcr0 | xss) &^ 3; all != 0; all &= all - 1 {
		l := d.at(0xd, uint32(bits.TrailingZeros64(all)))
		if l.EAX == 0 {
			continue
		}
		l.EDX = 0
		parts = append(parts, l)
		compact += l.EAX
		if xcr0>>l.Index&1 != 0 {
			size = max(size, l.EBX+l.EAX)
		}
	}
	return append([]cpu.Leaf{
		{Function: 0xd, Indexed: true, EAX: uint32(xcr0), EBX: size, ECX: size},
		{Function: 0xd, Index: 1, Indexed: true, EBX: compact, ECX: uint32(xss)},
	}, parts...)
}

// capabilities models kvm_vm_ioctl_check_extension.
func (d *derivation) capabilities() []Capability {
	scaling := !d.amd && d.vmx(25) || d.amd && d.at(0x8000_000a, 0).EDX&(1<<4) != 0
	values := map[int]int{9: 288, 10: 509, 66: 288, 74: 7, 168: 3, 208: 4096}
	numbers := slices.Clone(everyCapability)
	for _, r := range capabilities {
		if d.rule(r.marks) == 'x' {
			for _, w := range r.words {
				n, _ := strconv.Atoi(w)
				numbers = append(numbers, n)
			}
		}
	}
	slices.Sort(numbers)
	var list []Capability
	for _, n := range numbers {
		if (n == capTSCControl || n == capVMTSCControl) && !scaling || n == capXCRs && !d.has("xsave") {
			continue
		}
		list = append(list, Capability{n, cmp.Or(values[n], 1)})
	}
	return list
}

// registers returns the MSRs that KVM lists, reads and writes.
func (d *derivation) registers() []MSR {
	present := func(what string) bool {
		switch what {
		case "-":
			return true
		case "vmx":
			return !d.amd
		case "svm":
			return d.amd
		case "speculation": // KVM probes which values the host's MSR accepts
			return slices.ContainsFunc(strings.Fields("spec_ctrl intel_stibp ssbd amd_ibrs amd_stibp amd_ssbd"), d.has)
		case "own:tsxctrl":
			return d.register(ownArchCaps)&tsxCtrl != 0
		case "xss":
			_, xss := d.components()
			return xss != 0
		}
		return d.offers(what)
	}
	all := map[uint32]MSR{}
	for _, r := range registerRules {
		mark := d.rule(r.marks)
		if mark == '.' || !present(r.words[0]) {
			continue
		}
		for _, w := range r.words[1:] {
			from, to := span(w)
			for i := from; i <= to; i++ {
				all[i] = MSR{Index: i, Listed: mark == 'l' || all[i].Listed, Readable: true, Writable: true}
			}
		}
	}
	if d.IgnoreMSRs {
		for _, r := range cpu.MSRs {
			if r.Index != specCtrl { // the CPU itself rejects that one
				all[r.Index] = MSR{Index: r.Index, Listed: all[r.Index].Listed, Readable: true, Writable: true}
			}
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b MSR) int { return cmp.Compare(a.Index, b.Index) })
}

const specCtrl = 0x48

// span parses an index, or a range of two joined by "-".
func span(w string) (from, to uint32) {
	first, last, isSpan := strings.Cut(w, "-")
	if !isSpan {
		last = first
	}
	a, err := strconv.ParseUint(first, 16, 32)
	b, err2 := strconv.ParseUint(last, 16, 32)
	if err != nil || err2 != nil || b < a {
		panic(fmt.Sprintf("%q is no index of a register", w))
	}
	return uint32(a), uint32(b)
}
