package cpu

import (
	"fmt"
	"slices"
)

// Hyper-V's interface gives Windows a clock and timers that cost no exit to this program, and cheap ways for its processors to signal each
// other. KVM does the work. The numbers are those of Microsoft's Hypervisor Top Level Functional Specification, "Feature and Interface
// Discovery".

// What leaf 0x40000003 offers in EAX: groups of registers. The time for which a vCPU has run (bit 0) is not among them. KVM takes it from
// whichever thread asks, so it would jump whenever another thread than the vCPU's own saves or restores it.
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

// What it offers in EDX. The registers for crashes (bit 10) are not among them: Windows would write no dump.
const (
	hvXMMInput     = 1 << 4
	hvFrequencies  = 1 << 8
	hvDirectTimers = 1 << 19
)

// What leaf 0x40000004 recommends in EAX.
const (
	hvRemoteTLBFlush = 1 << 2
	hvAPICByMSRs     = 1 << 3
	hvRelaxedTiming  = 1 << 5 // no watchdog takes a takeover for a processor that hangs
	hvNoAutoEOI      = 1 << 9 // with automatic EOI, KVM gives up the processor's virtual APIC
	hvClusterIPI     = 1 << 10
	hvProcessorSets  = 1 << 11 // for more than 64 vCPUs
)

// hyperVLeaves stand in the place of KVM's for a guest with n vCPUs.
func hyperVLeaves(n int) []Leaf {
	const (
		first     = 0x4000_0000
		signature = "Microsoft Hv"
		build     = 14393 // of Windows Server 2016, whose version is 10.0
		spins     = 0xfff // tries of a spinlock, after which a vCPU gives way to others
	)
	most := uint32(max(n, 64))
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
		{Function: first + 5, EAX: most, EBX: most},
	}
}

// Registers of Hyper-V's interface with a treatment of their own. The first three are the same for all vCPUs of a machine.
const (
	MSRHyperVGuestID      = 0x4000_0000
	MSRHyperVHypercall    = 0x4000_0001
	MSRHyperVReferenceTSC = 0x4000_0021
	MSRHyperVAssistPage   = 0x4000_0073
)

// HyperVMSRs are what a checkpoint carries beside MSRs where the guest has Hyper-V's interface. The others that it offers can only be read,
// are the LAPIC's, or are actions. A timer that has expired and was not delivered is still enabled, and fires where it is restored.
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

// OffersHyperV says whether the host can give a guest Hyper-V's interface. It tells that by its registers, because earlier versions read any
// number there, and no further word in its text.
func (h *Host) OffersHyperV() bool {
	return !slices.ContainsFunc(HyperVMSRs, func(r MSR) bool { return !h.MSRs.Has(r.Index) })
}

// withHyperV gives the model Hyper-V's interface in the place of KVM's. Both keep the end of an interrupt in one field of KVM's, and Linux
// would take KVM's if it saw both.
func (m *Model) withHyperV() {
	m.HyperV = true
	m.Features[wKVM] = 0
	if !m.Features.Has("xsaves") {
		// Windows Server 2016 with several processors does not boot with XSAVEC alone (Linux, kvm_hv_xsaves_xsavec_maybe_warn).
		m.Features = m.Features.Without(of("xsavec"))
	}
}
