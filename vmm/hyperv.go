package vmm

import (
	"encoding/binary"
	"math/bits"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// hyperVPages holds the Hyper-V MSRs that make KVM write to guest memory when they are set. Setting them is deferred
// until Start: before that the memory may be a replica's, which must stay identical to the primary's, and the writes
// would not be logged.
type hyperVPages struct{ guestID, hypercall, assist uint64 }

// takeHyperVPages removes those MSRs from s and returns them.
func (s *vcpuState) takeHyperVPages() (p hyperVPages) {
	p.guestID, _ = s.take(cpu.MSRHyperVGuestID)
	p.hypercall, _ = s.take(cpu.MSRHyperVHypercall)
	p.assist, _ = s.take(cpu.MSRHyperVAssistPage)
	return p
}

// setHyperVPages writes those MSRs to KVM. No vCPU may be running.
func (v *vcpu) setHyperVPages(p hyperVPages) error {
	if !v.m.model.HyperV {
		return nil
	}
	for _, r := range []struct {
		index uint32
		value uint64
	}{
		{cpu.MSRHyperVGuestID, 1}, // KVM ignores the next MSR while this is 0
		{cpu.MSRHyperVHypercall, p.hypercall},
		{cpu.MSRHyperVGuestID, p.guestID},
		{cpu.MSRHyperVAssistPage, p.assist},
	} {
		if err := setMSR(v.kvm, r.index, r.value); err != nil {
			return err
		}
	}
	return nil
}

// referencePage is the structure that KVM writes to guest memory, from which the guest computes Hyper-V reference time
// from its TSC (HV_REFERENCE_TSC_PAGE). KVM derives it from kvmclock.
type referencePage struct {
	sequence uint32 // 0: the page is invalid, and the guest asks KVM for the time
	scale    uint64 // units of 100 ns per cycle, times 2^64
	offset   uint64
}

const referencePageBytes = 24

func parseReferencePage(b *[referencePageBytes]byte) referencePage {
	le := binary.LittleEndian
	return referencePage{sequence: le.Uint32(b[:]), scale: le.Uint64(b[8:]), offset: le.Uint64(b[16:])}
}

// at returns the time in ns that the guest reads when its TSC is tsc, or 0 if the page is invalid.
func (p referencePage) at(tsc uint64) uint64 {
	if p.sequence == 0 {
		return 0
	}
	units, _ := bits.Mul64(tsc, p.scale)
	return 100 * (units + p.offset)
}
