package vmm

import (
	"encoding/binary"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// pendingVectors is the set of vectors that some LAPIC still has to deliver (IRR) or acknowledge to the IOAPIC with an
// EOI (ISR).
type pendingVectors [256 / 32]uint32

// Registers of the LAPIC, each with 32 bits in 16 bytes (Intel SDM volume 3, 11.8.4).
const (
	lapicSVR = 0xf0
	lapicISR = 0x100
	lapicIRR = 0x200

	lapicEnabled = 1 << 8 // in lapicSVR
)

func (v *pendingVectors) add(l *kvm.LAPIC) {
	for i := range v {
		v[i] |= binary.LittleEndian.Uint32(l[lapicISR+16*i:]) | binary.LittleEndian.Uint32(l[lapicIRR+16*i:])
	}
}

// An entry of the IOAPIC's redirection table (struct kvm_ioapic_state in struct kvm_irqchip).
const (
	ioapicTable     = 8 + 24
	ioapicRemoteIRR = 1 << 14 // a level-triggered interrupt was accepted and awaits its EOI
	ioapicLevel     = 1 << 15
)

// clearStaleRemoteIRR stops the IOAPIC from waiting for the EOI of an interrupt that no LAPIC has. Before level 2: a
// host may capture the LAPICs before the IOAPIC. If a line (the power button's) rises in between, the IOAPIC has the
// interrupt and no LAPIC does, so no EOI would ever come and the input would be dead. The line is still high, so the
// interrupt is delivered again.
func (v *pendingVectors) clearStaleRemoteIRR(chip *kvm.IRQChip) {
	le := binary.LittleEndian
	for i := range kvm.IOAPICInputs {
		at := chip[ioapicTable+8*i:]
		entry := le.Uint64(at)
		if vector := uint8(entry); entry&ioapicLevel != 0 && v[vector/32]&(1<<(vector%32)) == 0 {
			le.PutUint64(at, entry&^ioapicRemoteIRR)
		}
	}
}

// wakeWaiters makes each vCPU's next HLT return, once. A vCPU that is about to halt on a paravirtual spinlock may have
// been kicked just before the capture (KVM_HC_KICK_CPU). KVM's saved state doesn't include that, so the vCPU would
// sleep forever. A spurious kick is safe, because guests that use the hypercall check the lock again. It is sent with
// an interrupt delivery mode that no guest can use itself.
func (m *Machine) wakeWaiters() {
	const remoteRead = 3 << 8
	if len(m.vcpus) == 1 || !m.model.Features.Has("kvm_pv_unhalt") {
		return
	}
	for _, v := range m.vcpus {
		if mp, err := v.kvm.MPState(); err != nil || mp != kvm.MPRunnable {
			continue // halted, so KVM knows whether it was kicked; or not started, so it can't be kicked
		}
		if err := m.vm.SignalMSI(platform.LAPICBase|uint64(v.id)<<12, remoteRead); err != nil {
			m.log.Debug("wake a vCPU that may wait for a lock", zap.Int("vcpu", v.id), zap.Error(err))
		}
	}
}
