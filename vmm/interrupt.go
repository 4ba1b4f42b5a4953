package vmm

import (
	"encoding/binary"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// pendingVectors are those of interrupts that some LAPIC has to deliver, or whose end it has to tell the IOAPIC.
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
	ioapicRemoteIRR = 1 << 14 // a level-triggered interrupt has been accepted, and not ended
	ioapicLevel     = 1 << 15
)

// settle has the IOAPIC wait for the end of no interrupt that nobody has. Before level 2: a host may capture the LAPICs before
// it, and send such a state: of a line that went up between (the power button's) the IOAPIC knows and no LAPIC. No end
// would ever come, and the input would be dead. Its line is up still, so that the interrupt is delivered anew.
func (v *pendingVectors) settle(chip *kvm.IRQChip) {
	le := binary.LittleEndian
	for i := range kvm.IOAPICInputs {
		at := chip[ioapicTable+8*i:]
		entry := le.Uint64(at)
		if vector := uint8(entry); entry&ioapicLevel != 0 && v[vector/32]&(1<<(vector%32)) == 0 {
			le.PutUint64(at, entry&^ioapicRemoteIRR)
		}
	}
}

// wakeWaiters has each vCPU's next HLT return, once. A vCPU that is about to sleep until another lets go of a lock may have been
// woken just before the capture (KVM_HC_KICK_CPU), and no state of KVM's tells of that: it would sleep for ever. Guests
// that know the call look at the lock again, and it is a delivery mode of interrupts, which no guest can use itself.
func (m *Machine) wakeWaiters() {
	const remoteRead = 3 << 8
	if len(m.vcpus) == 1 || !m.model.Features.Has("kvm_pv_unhalt") {
		return
	}
	for _, v := range m.vcpus {
		if mp, err := v.kvm.MPState(); err != nil || mp != kvm.MPRunnable {
			continue // it sleeps, and KVM knows whether it was woken; or it has not been started, and could not take it
		}
		if err := m.vm.SignalMSI(platform.LAPICBase|uint64(v.id)<<12, remoteRead); err != nil {
			m.log.Debug("wake a vCPU that may wait for a lock", zap.Int("vcpu", v.id), zap.Error(err))
		}
	}
}
