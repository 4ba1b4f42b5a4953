package simkvm

// The IOAPIC's registers (Intel 82093AA), and where struct kvm_ioapic_state keeps them.
const (
	ioapicSelect     = 0xfec0_0000
	ioapicWindow     = ioapicSelect + 0x10
	ioapicFirstEntry = 0x10
	ioapicPins       = 24
	ioapicMasked     = 1 << 16

	ioapicChip   = 2
	stateSelect  = 8
	stateEntries = 24
)

// irqLevel is struct kvm_irq_level.
type irqLevel struct{ pin, level uint32 }

// writeIOAPIC implements writes to the redirection table.
func (m *vm) writeIOAPIC(addr uint64, v uint32) {
	state := m.chips[ioapicChip][:]
	if addr == ioapicSelect {
		le.PutUint32(state[stateSelect:], v)
	} else if half := le.Uint32(state[stateSelect:]) - ioapicFirstEntry; half < 2*ioapicPins {
		le.PutUint32(state[stateEntries+4*half:], v)
	}
}

// setLine treats each assertion of a pin as an edge for vCPU 0.
func (m *vm) setLine(l irqLevel) {
	if l.level == 0 || l.pin >= ioapicPins {
		return
	}
	if entry := le.Uint32(m.chips[ioapicChip][stateEntries+8*l.pin:]); uint8(entry) != 0 && entry&ioapicMasked == 0 {
		m.vcpus[0].interrupt(uint8(entry))
	}
}
