package kvm

import (
	"encoding/binary"
	"fmt"
)

// Capabilities for disabling a guest's performance counters.
const (
	CapUserSpaceMSR Cap = 188
	CapPMU          Cap = 212
)

const (
	pmuDisable      = 1 << 0 // KVM_PMU_CAP_DISABLE
	msrExitFilter   = 1 << 2 // KVM_MSR_EXIT_REASON_FILTER
	msrFilterAccess = 1 | 2  // KVM_MSR_FILTER_READ | KVM_MSR_FILTER_WRITE
	msrFilterRanges = 16     // KVM_MSR_FILTER_MAX_RANGES
)

// msrRange is struct kvm_msr_filter_range. Access to an MSR whose bit is 0 is denied.
type msrRange struct {
	access, n, base uint32
	bitmap          *uint64
}

// msrFilter is struct kvm_msr_filter. MSRs outside all ranges are allowed.
type msrFilter struct {
	flags  uint32
	ranges [msrFilterRanges]msrRange
}

// DisablePMU disables the guest's performance counters (api.rst, 7.37; Linux 5.18). Call it before creating vCPUs. It
// returns false if KVM can't do this, or has no PMU virtualization at all.
func (v *VM) DisablePMU() bool {
	return v.Extension(CapPMU)&pmuDisable != 0 && v.EnableCap(CapPMU, pmuDisable) == nil
}

// TrapAMDCounters makes guest accesses to AMD's performance counters exit with ExitReadMSR and ExitWriteMSR (api.rst,
// 4.97; Linux 5.10). No CPUID bit hides the first four counters.
func (v *VM) TrapAMDCounters() error {
	if err := v.EnableCap(CapUserSpaceMSR, msrExitFilter); err != nil {
		return err
	}
	f := msrFilter{ranges: [msrFilterRanges]msrRange{
		{access: msrFilterAccess, base: 0xc001_0000, n: 8, bitmap: new(uint64)},  // PERF_CTL0 to 3, PERF_CTR0 to 3
		{access: msrFilterAccess, base: 0xc001_0200, n: 12, bitmap: new(uint64)}, // the six that replace them
	}}
	if _, err := ioctlPtr(v.fd, ioSetMSRFilter, &f); err != nil {
		return fmt.Errorf("KVM_X86_SET_MSR_FILTER: %w", err)
	}
	return nil
}

// FinishMSR completes an ExitReadMSR or ExitWriteMSR: a read returns value, and a write is dropped. KVM advances past
// the instruction when the vCPU is entered again.
func (c *VCPU) FinishMSR(value uint64) {
	e := &c.run.exit // error u8, reason u32 at 8, index u32, data u64
	e[0] = 0
	binary.NativeEndian.PutUint64(e[16:], value)
}
