package cpu

import (
	"fmt"
	"slices"
)

// The Hyper-V interface gives Windows a clock and timers that need no exit to the VMM, and cheap inter-processor
// interrupts. KVM implements it. The numbers are from Microsoft's Hypervisor Top Level Functional Specification,
// "Feature and Interface Discovery".

// Leaf 0x40000003 EAX: the available groups of MSRs. The vCPU run time (bit 0) is left out. KVM takes it from the
// calling thread, so it would jump whenever a thread other than the vCPU's saves or restores it.
const (
	hvReferenceCounter = 1 << 1
	hvSynIC            = 1 << 2
	hvTimers           = 1 << 3
	hvAPIC             = 1 << 4 // and the assist page
	hvHypercalls       = 1 << 5 // Windows does not use the reference TSC page without them
	hvVPIndex          = 1 << 6
	hvReferenceTSC     = 1 << 9
	hvFrequencyMSRs    = 1 << 11
)

// Leaf 0x40000003 EDX. The crash MSRs (bit 10) are left out, because with them Windows would write no dump.
const (
	hvXMMInput     = 1 << 4
	hvFrequencies  = 1 << 8
	hvDirectTimers = 1 << 19
)

// Leaf 0x40000004 EAX: recommendations.
const (
	hvRemoteTLBFlush = 1 << 2
	hvAPICByMSRs     = 1 << 3
	hvRelaxedTiming  = 1 << 5 // no watchdog mistakes a failover for a hung CPU
	hvNoAutoEOI      = 1 << 9 // with automatic EOI, KVM disables APIC virtualization
	hvClusterIPI     = 1 << 10
	hvProcessorSets  = 1 << 11 // for more than 64 vCPUs
)

// hyperVLeaves returns the leaves that replace KVM's for a guest with n vCPUs.
func hyperVLeaves(n int) []Leaf {
	const (
		first     = 0x4000_0000
		signature = "Microsoft Hv"
		build     = 14393 // of Windows Server 2016, whose version is 10.0
		spins     = 0xfff // spinlock attempts before a vCPU yields
	)
	maxVCPUs := uint32(max(n, 64))
	return []Leaf{
		{Function: first, EAX: first + 5, EBX: textRegister(signature, 0), ECX: textRegister(signature, 4), EDX: textRegister(signature, 8)},
		{Function: first + 1, EAX: textRegister("Hv#1", 0)},
		{Function: first + 2, EAX: build, EBX: 10 << 16},
		{
			Function: first + 3,
			EAX:      hvReferenceCounter | hvSynIC | hvTimers | hvAPIC | hvHypercalls | hvVPIndex | hvReferenceTSC | hvFrequencyMSRs,
			EDX:      hvXMMInput | hvFrequencies | hvDirectTimers,
		},
		{Function: first + 4, EAX: hvRemoteTLBFlush | hvAPICByMSRs | hvRelaxedTiming | hvNoAutoEOI | hvClusterIPI | hvProcessorSets, EBX: spins},
		{Function: first + 5, EAX: maxVCPUs, EBX: maxVCPUs},
	}
}

// Hyper-V MSRs that need special handling. The first three are shared by all vCPUs of a machine.
const (
	MSRHyperVGuestID      = 0x4000_0000
	MSRHyperVHypercall    = 0x4000_0001
	MSRHyperVReferenceTSC = 0x4000_0021
	MSRHyperVAssistPage   = 0x4000_0073
)

// HyperVMSRs are the MSRs that a checkpoint carries in addition to MSRs if the guest has the Hyper-V interface. Its
// other MSRs are read-only, belong to the LAPIC, or trigger actions. A timer that has expired but was not delivered is
// still enabled, and fires when it is restored.
var HyperVMSRs = func() []MSR {
	list := []MSR{
		{Index: MSRHyperVGuestID, Name: "HV_GUEST_OS_ID"}, {Index: MSRHyperVHypercall, Name: "HV_HYPERCALL"},
		{Index: MSRHyperVReferenceTSC, Name: "HV_REFERENCE_TSC"}, {Index: MSRHyperVAssistPage, Name: "HV_VP_ASSIST_PAGE"},
		{Index: 0x4000_0080, Name: "HV_SCONTROL"}, {Index: 0x4000_0082, Name: "HV_SIEFP"}, {Index: 0x4000_0083, Name: "HV_SIMP"},
	}
	for i := range uint32(16) {
		list = append(list, MSR{Index: 0x4000_0090 + i, Name: fmt.Sprintf("HV_SINT%d", i)})
	}
	for i := range uint32(4) {
		list = append(list,
			MSR{Index: 0x4000_00b0 + 2*i, Name: fmt.Sprintf("HV_STIMER%d_CONFIG", i)},
			MSR{Index: 0x4000_00b1 + 2*i, Name: fmt.Sprintf("HV_STIMER%d_COUNT", i)})
	}
	return list
}()

// OffersHyperV reports whether the host can give a guest the Hyper-V interface. That is encoded in its MSR set, because
// earlier versions accept any MSR there, but no additional field in its text.
func (h *Host) OffersHyperV() bool {
	return !slices.ContainsFunc(HyperVMSRs, func(r MSR) bool { return !h.MSRs.Has(r.Index) })
}

// withHyperV replaces KVM's paravirtual interface with Hyper-V's. KVM keeps the paravirtual EOI of both in one field,
// and Linux would choose KVM's if it saw both.
func (m *Model) withHyperV() {
	m.HyperV = true
	m.Features[wKVM] = 0
	if !m.Features.Has("xsaves") {
		// Windows Server 2016 with several CPUs does not boot with XSAVEC alone (Linux,
		// kvm_hv_xsaves_xsavec_maybe_warn).
		m.Features = m.Features.Without(featureSet("xsavec"))
	}
}
