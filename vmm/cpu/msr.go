package cpu

import (
	"fmt"
	"slices"
	"strings"
)

// MSR is a model-specific register that is part of a vCPU's state (Intel SDM volume 4; AMD APM volume 2, appendix A;
// Documentation/virt/kvm/x86/msr.rst).
type MSR struct {
	Index uint32
	Name  string
	// Needs lists features, any of which makes the register necessary. "" means that every guest needs it, and "-" that
	// it is saved if KVM has it.
	Needs string
	// Default is the value in a guest that has never written it. A host that lacks the register accepts that value.
	Default uint64
	// Unlisted registers are missing from KVM_GET_MSR_INDEX_LIST in some or all kernels, although KVM can read and
	// write them.
	Unlisted bool
}

// MSRs that need special handling.
const (
	MSRTSC         = 0x10
	MSRTSCAdjust   = 0x3b
	MSRTSCDeadline = 0x6e0
	MSRArchCaps    = 0x10a
	MSRMiscEnable  = 0x1a0
	MSRMTRRBase0   = 0x200
	MSRMTRRMask0   = 0x201
	MSRMTRRType    = 0x2ff
	MSRSystemTime  = 0x4b56_4d01
)

// MiscEnable is the power-on value of MSRMiscEnable: fast strings (bit 0), without which Linux on Intel disables its
// fast copy and clear routines, and neither branch trace storage (11) nor precise event sampling (12), which no guest
// has. KVM starts without the first bit, and older versions without the others.
const MiscEnable = 1<<0 | 1<<11 | 1<<12

// MCEBanks is the number of machine check banks of a guest. KVM's default of 32 would add 128 registers to each
// checkpoint.
const MCEBanks = 2

// MSRs lists all MSRs that a checkpoint may carry, in the order in which they are restored. It omits:
//
//   - those that only describe the host;
//   - those of features hidden from guests: performance counters, debug stores, tracing, shadow stacks, AMX and
//     nested virtualization;
//   - AMD's last branch records, which the next branch overwrites and most kernels can't set;
//   - kvmclock's wall clock: setting it makes KVM write to guest memory once, where a guest that has rebooted may now
//     have other data.
//
// Those of SYSENTER and SYSCALL come first. Steal time, PV EOI and kvmclock depend on the LAPIC and the APIC base,
// which are restored before all MSRs. The last two, the TSC and its deadline timer, are set when the guest starts.
var MSRs = func() []MSR {
	list := []MSR{
		{Index: 0x174, Name: "SYSENTER_CS"}, {Index: 0x175, Name: "SYSENTER_ESP"}, {Index: 0x176, Name: "SYSENTER_EIP"},
		{Index: 0xc000_0081, Name: "STAR"}, {Index: 0xc000_0082, Name: "LSTAR"}, {Index: 0xc000_0083, Name: "CSTAR"},
		{Index: 0xc000_0084, Name: "SYSCALL_MASK"}, {Index: 0xc000_0102, Name: "KERNEL_GS_BASE"},
		{Index: 0xc000_0103, Name: "TSC_AUX", Needs: "rdtscp rdpid"},
		{Index: 0x277, Name: "PAT"},
		{Index: 0x3a, Name: "FEATURE_CONTROL", Needs: "-"},
		{Index: 0x3b, Name: "TSC_ADJUST", Needs: "tsc_adjust"},
		{Index: 0x48, Name: "SPEC_CTRL", Needs: "spec_ctrl intel_stibp ssbd amd_ibrs amd_stibp amd_ssbd"},
		{Index: 0xc001_011f, Name: "VIRT_SPEC_CTRL", Needs: "virt_ssbd"},
		{Index: 0xe1, Name: "UMWAIT_CONTROL", Needs: "waitpkg"},
		{Index: 0x122, Name: "TSX_CTRL", Needs: "-", Unlisted: true}, // older kernels do not list it
		{Index: 0x8b, Name: "UCODE_REV", Needs: "-"},
		{Index: 0xce, Name: "PLATFORM_INFO", Needs: "-", Default: 1 << 31},
		{Index: 0x140, Name: "MISC_FEATURES_ENABLES", Needs: "-"},
		{Index: MSRMiscEnable, Name: "MISC_ENABLE"},
		{Index: 0x1d9, Name: "DEBUGCTL", Needs: "-"}, // older kernels log a warning when it is set
		{Index: 0x1fc, Name: "POWER_CTL", Needs: "-"},
		{Index: 0x9e, Name: "SMBASE", Needs: "-", Default: 0x30000},
		{Index: 0x34, Name: "SMI_COUNT", Needs: "-"},
		{Index: 0xc001_0015, Name: "HWCR", Needs: "-", Default: 1 << 24},
		// LFENCE serializes regardless of bit 1. Newer kernels keep the value once a vCPU has run.
		{Index: 0xc001_1029, Name: "DE_CFG", Needs: "-", Default: 1 << 1, Unlisted: true},
		{Index: 0xda0, Name: "XSS", Needs: "xsaves", Unlisted: true}, // listed from Linux 6.18 on
		{Index: 0x17a, Name: "MCG_STATUS", Needs: "mca"}, {Index: 0x17b, Name: "MCG_CTL", Needs: "-"},
	}
	for bank := range uint32(MCEBanks) {
		for i, what := range []string{"CTL", "STATUS", "ADDR", "MISC"} {
			list = append(list, MSR{Index: 0x400 + 4*bank + uint32(i), Name: fmt.Sprintf("MC%d_%s", bank, what), Needs: "-", Unlisted: true})
		}
	}
	mtrr := func(index uint32, name string) {
		list = append(list, MSR{Index: index, Name: "MTRR_" + name, Needs: "mtrr", Unlisted: true})
	}
	mtrr(0x250, "FIX64K")
	mtrr(0x258, "FIX16K_0")
	mtrr(0x259, "FIX16K_1")
	for i := range uint32(8) {
		mtrr(0x268+i, fmt.Sprintf("FIX4K_%d", i))
	}
	for i := range uint32(8) {
		mtrr(MSRMTRRBase0+2*i, fmt.Sprintf("BASE%d", i))
		mtrr(MSRMTRRMask0+2*i, fmt.Sprintf("MASK%d", i))
	}
	mtrr(MSRMTRRType, "DEF_TYPE") // last, because it enables the others
	return append(list,
		MSR{Index: MSRSystemTime, Name: "KVM_SYSTEM_TIME", Needs: "kvmclock kvmclock2"},
		MSR{Index: 0x4b56_4d03, Name: "KVM_STEAL_TIME", Needs: "kvm_steal_time"},
		MSR{Index: 0x4b56_4d04, Name: "KVM_PV_EOI", Needs: "kvm_pv_eoi"},
		MSR{Index: 0x4b56_4d05, Name: "KVM_POLL_CONTROL", Needs: "kvm_poll_control"},
		MSR{Index: MSRTSC, Name: "TSC"},
		MSR{Index: MSRTSCDeadline, Name: "TSC_DEADLINE", Needs: "tsc_deadline_timer"},
	)
}()

// FindMSR finds a register of MSRs or HyperVMSRs.
func FindMSR(index uint32) (MSR, bool) {
	for _, list := range [...][]MSR{MSRs, HyperVMSRs} {
		for _, r := range list {
			if r.Index == index {
				return r, true
			}
		}
	}
	return MSR{}, false
}

// necessary reports whether a guest with these features requires the register.
func (r MSR) necessary(f Features) bool {
	switch r.Needs {
	case "":
		return true
	case "-":
		return false
	}
	for _, name := range strings.Fields(r.Needs) {
		if f.Has(name) {
			return true
		}
	}
	return false
}

// WantedBy reports whether a checkpoint of a guest with these features holds the register, if KVM has it.
func (r MSR) WantedBy(f Features) bool { return r.Needs == "-" || r.necessary(f) }

// MSRSet is a sorted set of MSR indexes.
type MSRSet []uint32

// Add adds a register.
func (s *MSRSet) Add(index uint32) {
	if i, found := slices.BinarySearch(*s, index); !found {
		*s = slices.Insert(*s, i, index)
	}
}

// Has reports whether a register is in the set.
func (s MSRSet) Has(index uint32) bool {
	_, found := slices.BinarySearch(s, index)
	return found
}

// missing lists the registers that a guest with these features needs and the set lacks.
func (s MSRSet) missing(f Features) []string {
	var list []string
	for _, r := range MSRs {
		if !s.Has(r.Index) && r.necessary(f) {
			list = append(list, fmt.Sprintf("%s (%#x)", r.Name, r.Index))
		}
	}
	return list
}

// unsupported returns the features that need a register which is not in the set.
func (s MSRSet) unsupported(f Features) Features {
	var list Features
	for _, r := range MSRs {
		if r.Needs != "" && !s.Has(r.Index) && r.necessary(f) {
			list = list.Or(featureSet(r.Needs))
		}
	}
	return list
}

// String lists the set as ranges of hexadecimal numbers.
func (s MSRSet) String() string {
	var b strings.Builder
	for i := 0; i < len(s); {
		last := i
		for last+1 < len(s) && s[last+1] == s[last]+1 {
			last++
		}
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, "%x", s[i])
		if last > i {
			fmt.Fprintf(&b, "-%x", s[last])
		}
		i = last + 1
	}
	return b.String()
}
