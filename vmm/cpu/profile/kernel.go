package profile

import (
	"fmt"
	"slices"
	"strings"
)

// Kernel is a Linux series, as of the newest release whose source was available. Its rules are in the tables of this
// file. Each row begins with one letter for each of Kernels, in their order: RHEL 8, 5.10, 5.15, RHEL 9, 6.1, 6.6, 6.8,
// 6.12, 6.18.
type Kernel struct {
	Name    string // display name
	Release string // of the source that was read, in the format of `uname -r`
	column  int

	basicLeaves    uint32 // the highest basic leaf that KVM supports
	sevenIndexes   uint32 // of leaf 7
	extendedLeaves uint32
	addresses      addressing
	archCaps       uint64 // bits of IA32_ARCH_CAPABILITIES that KVM passes on
}

// addressing is how KVM reports the address widths in leaf 0x80000008.
type addressing int

const (
	mappedOnly addressing = iota // the width that nested paging can map replaces the physical width
	widthOnly                    // only the physical width
	both                         // both, in separate fields
)

// Kernels are the series that hospitals run: Debian 11 (5.10), Debian 12 (6.1), Debian 13 (6.12), RHEL 8 and 9, Ubuntu
// 22.04 (5.15) and 24.04 (6.8), and the other long-term kernels. Linux before 5.7 has no dirty log that Pollux can use,
// but RHEL 8 has a backport.
//
// Sources: arch/x86/kvm/cpuid.c (kvm_set_cpu_caps, __do_cpuid_func) and x86.c (KVM_SUPPORTED_ARCH_CAP,
// kvm_get_arch_capabilities) of each.
var Kernels = func() []Kernel {
	list := []Kernel{
		{Name: "RHEL 8", Release: "4.18.0-553.66.1.el8_10", basicLeaves: 0x1f, sevenIndexes: 2, extendedLeaves: 0x8000_0021, addresses: mappedOnly, archCaps: ^fbClearCtrl},
		{Name: "Linux 5.10", Release: "5.10.223", basicLeaves: 0x1f, sevenIndexes: 1, extendedLeaves: 0x8000_001f, addresses: mappedOnly, archCaps: archCaps510},
		{Name: "Linux 5.15", Release: "5.15.89", basicLeaves: 0x1f, sevenIndexes: 1, extendedLeaves: 0x8000_001f, addresses: mappedOnly, archCaps: archCaps515},
		{Name: "RHEL 9", Release: "5.14.0-570.32.1.el9_6", basicLeaves: 0x24, sevenIndexes: 2, extendedLeaves: 0x8000_0022, addresses: both, archCaps: archCaps66},
		{Name: "Linux 6.1", Release: "6.1.176", basicLeaves: 0x1f, sevenIndexes: 2, extendedLeaves: 0x8000_0021, addresses: widthOnly, archCaps: archCaps66 | itsNo},
		{Name: "Linux 6.6", Release: "6.6.63", basicLeaves: 0x1f, sevenIndexes: 2, extendedLeaves: 0x8000_0022, addresses: widthOnly, archCaps: archCaps66},
		{Name: "Linux 6.8", Release: "6.8.0", basicLeaves: 0x1f, sevenIndexes: 2, extendedLeaves: 0x8000_0022, addresses: mappedOnly, archCaps: archCaps66},
		{Name: "Linux 6.12", Release: "6.12.117", basicLeaves: 0x24, sevenIndexes: 2, extendedLeaves: 0x8000_0022, addresses: both, archCaps: archCaps66 | itsNo},
		{Name: "Linux 6.18", Release: "6.18.35", basicLeaves: 0x24, sevenIndexes: 2, extendedLeaves: 0x8000_0022, addresses: both, archCaps: archCaps66 | itsNo},
	}
	for i := range list {
		list[i].column = i
	}
	return list
}()

// Bits of IA32_ARCH_CAPABILITIES (Intel SDM volume 4, table 2-2).
const (
	skipL1D     = 1 << 3
	pschangeNo  = 1 << 6
	tsxCtrl     = 1 << 7
	taaNo       = 1 << 8
	fbClearCtrl = uint64(1 << 18)
	gdsCtrl     = 1 << 25
	gdsNo       = 1 << 26
	rfdsNo      = 1 << 27
	itsNo       = 1 << 62

	archCaps515 = 0x010a_e1ff // up to PBRSB_NO
	archCaps510 = archCaps515 | gdsNo | rfdsNo | 1<<28
	archCaps66  = archCaps510 | 1<<20 // BHI_NO
)

// features lists the CPUID features that each kernel's KVM offers, by their names in vmm/cpu. x: offered if the CPU and
// the kernel have it; e: always emulated.
//
// Sources: kvm_set_cpu_caps in arch/x86/kvm/cpuid.c, vmx_set_cpu_caps in vmx/vmx.c, svm_set_cpu_caps in svm/svm.c.
// Features of nested virtualization, SGX, AMX and performance counters are included, because KVM offers them and Pollux
// has to hide them.
var features = table(`
xxxxxxxxx sse3 pclmulqdq ssse3 fma cx16 pdcm pcid sse4_1 sse4_2 movbe popcnt aes xsave avx f16c rdrand
eeeeeeeee x2apic tsc_adjust arch_capabilities
........e tsc_deadline_timer hypervisor
xxxxxxxxx fpu vme de pse tsc msr pae mce cx8 apic sep mtrr pge mca cmov pat pse36 clflush mmx fxsr sse sse2 ss
xxxxxxxxx fsgsbase bmi1 hle avx2 smep bmi2 erms invpcid rtm rdseed adx smap avx512ifma avx512f avx512pf avx512er avx512cd
xxxxxxxxx clflushopt clwb avx512dq sha_ni avx512bw avx512vl
x.xxxxxxx fdp_excptn_only zero_fcs_fds sgx
xxxxxxxxx avx512vbmi la57 pku rdpid avx512_vpopcntdq umip avx512_vbmi2 gfni vaes vpclmulqdq avx512_vnni avx512_bitalg cldemote movdiri movdir64b waitpkg
x.xxxxxxx sgx_lc bus_lock_detect
........x shstk ibt
xxxxxxxxx avx512_4vnniw avx512_4fmaps spec_ctrl intel_stibp ssbd md_clear avx512_vp2intersect fsrm serialize tsxldtrk
x..xxxxxx amx_bf16 amx_int8 amx_tile
x.xxxxxxx avx512_fp16
x..x.xxxx flush_l1d
xxxxxxxxx avx512_bf16
x.xxxxxxx avx_vnni
...x.xxxx amx_fp16 avx_ifma cmpccxadd fsrc fsrs fzrm
...x..xxx lam
...x....x sha512 sm3 sm4 avx_vnni_int16
........x lkgs wrmsrns
...x.xxxx avx_vnni_int8 avx_ne_convert amx_complex prefetchiti
...x...xx avx10
x..xxxxxx intel_psfd ipred_ctrl rrsba_ctrl ddpd_u bhi_ctrl mcdt_no
xxxxxxxxx xsaveopt xsavec xgetbv1 xsaves
x..xxxxxx xfd
xxxxxxxxx lahf_lm cmp_legacy cr8_legacy abm sse4a misalignsse 3dnowprefetch osvw xop fma4 tbm topoext perfctr_core
xxxxxxxxx syscall nx mmxext fxsr_opt pdpe1gb rdtscp lm 3dnowext 3dnow
xxxxxxxxx invtsc
xxxxxxxxx clzero xsaveerptr wbnoinvd amd_ibpb amd_ibrs amd_stibp stibp_always_on amd_ssbd virt_ssbd ssb_no
x..xxxxxx amd_psfd
........x ibrs_same_mode ibpb_ret
x..xxxxxx no_nested_data_bp lfence_rdtsc null_sel_clr_base
e..eeeeee no_smm_ctl_msr
x..x.xxxx autoibrs
...x..xxx fsgs_non_serializing
....x..xx verw_clear tsa_sq_no tsa_l1_no
.......xx srso_user_kernel_no
........x prefetchi
x..x..xxx sbpb ibpb_brtype
xx.xxxxxx srso_no
`)

// capabilities are those of KVM_CHECK_EXTENSION that not all of Kernels have; the others are in everyCapability.
//
// Sources: kvm_vm_ioctl_check_extension in arch/x86/kvm/x86.c, kvm_vm_ioctl_check_extension_generic in
// virt/kvm/kvm_main.c, numbers in include/uapi/linux/kvm.h.
var capabilities = table(`
x..xxxxxx 54 127 206 208 209 212 213
........x 70 244
...x..xxx 89 231 232 233 234 235
x.xxxxxxx 191 192 193 195 196 197 199 200 201 203 204
...xxxxxx 214 215 218 219 220 223
...x.xxxx 225 226
...x...xx 236 237
.......xx 238
`)

var everyCapability = []int{
	0, 1, 2, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 21, 22, 23, 24, 25, 26, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 44, 45, 46, 47, 50, 51, 55, 56, 59,
	60, 61, 66, 72, 74, 76, 77, 81, 82, 95, 96, 97, 98, 100, 105, 116, 117, 118, 121, 122, 123, 128, 129, 136, 143, 148, 149, 153, 154, 155, 157, 159, 161, 162, 163,
	164, 167, 168, 173, 175, 182, 183, 184, 185, 187, 188, 189, 190,
}

// registerRules lists the vCPU MSRs that KVM supports. l: listed, readable and writable; k: readable and writable, but
// not listed. The second column is the precondition: a vendor's virtualization, a feature that KVM offers, or "own:"
// with a host MSR.
//
// Sources: msrs_to_save_all (or msrs_to_save_base), emulated_msrs_all and kvm_init_msr_list in arch/x86/kvm/x86.c;
// kvm_get_msr_common and kvm_set_msr_common there; vmx_get_msr and vmx_set_msr in vmx/vmx.c; svm_get_msr and
// svm_set_msr in svm/svm.c; mtrr.c. The MSRs of performance counters, tracing, nested virtualization and Hyper-V are
// left out: no checkpoint has them.
var registerRules = table(`
lllllllll - 10 11 12 34 3b 8b 9e ce 10a 140 174 175 176 17a 17b 1a0 1fc 277 6e0 4b564d00-4b564d07 c0000081-c0000084 c0000102 c0010015
lllllllll rdtscp c0000103
lllllllll vmx 3a
lllllllll speculation 48
lllllllll waitpkg e1
kkkkkkkkk vmx e1
lllllllll svm c0010117 c001011f
l..llllll svm c0000104
kkkkkkkkk svm c0011029
kkklkllll own:tsxctrl 122
kkkkkkkll - 1d9
kkkkkkkkk - 200-20f 250 258 259 268-26f 2ff 400-47f
kkkkkkkk. - da0
........l xss da0
........k xsaves da0
........l shstk 6a0 6a2 6a4-6a8
l..llllll xfd 1c4 1c5
`)

// unaffectedBits maps vulnerabilities, as /proc/cpuinfo names them, to the bit of IA32_ARCH_CAPABILITIES that KVM sets
// if the kernel knows that the CPU is unaffected (kvm_get_arch_capabilities in arch/x86/kvm/x86.c).
var unaffectedBits = table(`
xxxxxxxxx cpu_meltdown 0
xxxxxxxxx spec_store_bypass 4
xxxxxxxxx mds 5
xx.xxxxxx gds 26
xx.xxxxxx rfds 27
....x..xx its 62
`)

// row is a line of a table.
type row struct {
	marks string // one letter for each of Kernels
	words []string
}

func table(text string) []row {
	var rows []row
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		words := strings.Fields(line)
		if len(words) < 2 || len(words[0]) != len(Kernels) {
			panic(fmt.Sprintf("a row of a table of kernels: %q", line))
		}
		rows = append(rows, row{words[0], words[1:]})
	}
	return rows
}

// KernelOf finds the series that a release belongs to.
func KernelOf(release string) (Kernel, bool) {
	line := func(release string) string {
		if _, rhel, ok := strings.Cut(release, ".el"); ok {
			return "el" + rhel[:min(len(rhel), 1)]
		}
		parts := strings.SplitN(release, ".", 3)
		return strings.Join(parts[:min(len(parts), 2)], ".")
	}
	i := slices.IndexFunc(Kernels, func(k Kernel) bool { return line(k.Release) == line(release) })
	if i < 0 {
		return Kernel{}, false
	}
	return Kernels[i], true
}
