package vmm

import (
	"encoding/binary"
	"math/bits"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// hyperVPages are the registers of Hyper-V's interface that make KVM write into guest memory when they are set. They wait for Start: until
// then the memory may be a replica's, which has to stay as its primary has it, and nobody would note the writes.
type hyperVPages struct{ guestID, hypercall, assist uint64 }

// takeHyperVPages moves them out of a vCPU's state.
func (s *vcpuState) takeHyperVPages() (p hyperVPages) {
	p.guestID, _ = s.take(cpu.MSRHyperVGuestID)
	p.hypercall, _ = s.take(cpu.MSRHyperVHypercall)
	p.assist, _ = s.take(cpu.MSRHyperVAssistPage)
	return p
}

// setHyperVPages gives them to KVM. No vCPU runs.
func (v *vcpu) setHyperVPages(p hyperVPages) error {
	if !v.m.model.HyperV {
		return nil
	}
	for _, r := range []struct {
		index uint32
		value uint64
	}{
		{cpu.MSRHyperVGuestID, 1}, // KVM ignores the next one while this is 0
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

// referencePage is what KVM writes into a guest's memory, by which the guest computes Hyper-V's reference time from its time stamp counter
// (HV_REFERENCE_TSC_PAGE). KVM derives it from kvmclock.
type referencePage struct {
	sequence uint32 // 0: it says nothing, and the guest asks KVM for the time
	scale    uint64 // units of 100 ns for each cycle, times 2^64
	offset   uint64
}

const referencePageBytes = 24

func parseReferencePage(b *[referencePageBytes]byte) referencePage {
	le := binary.LittleEndian
	return referencePage{sequence: le.Uint32(b[:]), scale: le.Uint64(b[8:]), offset: le.Uint64(b[16:])}
}

// at is the time that the guest reads when its counter is at tsc, in ns; 0: it reads none here.
func (p referencePage) at(tsc uint64) uint64 {
	if p.sequence == 0 {
		return 0
	}
	units, _ := bits.Mul64(tsc, p.scale)
	return 100 * (units + p.offset)
}
