package vmm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// machinePart is the machine-wide state: kvmclock, the TSC rate, the CPU model's digest and the pending power event.
type machinePart struct{ m *Machine }

func (p machinePart) StateID() string      { return "machine" }
func (p machinePart) StateVersion() uint16 { return 1 }

// SaveState appends kvmclock u64 (ns), TSC rate u32 (kHz), digest of the CPU model u64, power event u8.
func (p machinePart) SaveState(b []byte) []byte {
	clock, err := p.m.vm.Clock()
	if err != nil {
		p.m.saveErr = err
	}
	b = binary.LittleEndian.AppendUint64(b, uint64(clock))
	b = binary.LittleEndian.AppendUint32(b, uint32(p.m.tscKHz))
	b = binary.LittleEndian.AppendUint64(b, p.m.digest)
	p.m.gate.Lock()
	defer p.m.gate.Unlock()
	return append(b, byte(p.m.gate.power))
}

func (p machinePart) RestoreState(_ uint16, b []byte) error {
	m := p.m
	r := codec.NewReader(b)
	clock, khz, model, power := r.U64(), r.U32(), r.U64(), platform.PowerEvent(r.U8())
	if clock > 1<<62 {
		r.Failf("kvmclock of %d ns", clock)
	}
	if khz == 0 || khz > 1<<30 {
		r.Failf("TSC rate of %d kHz", khz)
	}
	if power > platform.MaxPowerEvent {
		r.Failf("power event %d", power)
	}
	if err := r.Done(); err != nil {
		return err
	}
	if model != m.digest || int(khz) != m.tscKHz {
		return fmt.Errorf("%w: %w: the guest's CPU is another one than this machine's", ErrState, ErrCPU)
	}
	m.vectors = pendingVectors{} // the vCPUs come next
	m.clock.kvmclock = time.Duration(clock)
	m.gate.Lock()
	m.gate.power, m.gate.powerReported = power, false
	m.gate.Unlock()
	return nil
}

// saveSources reads the state of the PIT and then of the interrupt controllers, before that of the LAPICs. They keep
// running during a pause, so each interrupt source is read before its receiver: an interrupt that passes in between may
// be saved twice, but is never lost.
func (m *Machine) saveSources() {
	m.pit.err = m.vm.PITState(&m.pit.s)
	m.irqchip.err = nil
	for i := range m.irqchip.s {
		m.irqchip.err = errors.Join(m.irqchip.err, m.vm.IRQChipState(i, &m.irqchip.s[i]))
	}
}

// pitPart is the i8254.
type pitPart struct {
	m   *Machine
	s   kvm.PIT
	err error // from saveSources
}

func (p *pitPart) StateID() string      { return "pit" }
func (p *pitPart) StateVersion() uint16 { return 1 }

func (p *pitPart) SaveState(b []byte) []byte {
	p.m.saveErr = errors.Join(p.m.saveErr, p.err)
	return append(b, p.s[:]...)
}

func (p *pitPart) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	r.ReadInto(p.s[:])
	if err := r.Done(); err != nil {
		return err
	}
	if err := p.m.vm.SetPITState(&p.s); err != nil {
		return fmt.Errorf("%w: %w", ErrState, err)
	}
	return nil
}

// irqchipPart is the two PICs and the IOAPIC.
type irqchipPart struct {
	m   *Machine
	s   [kvm.IRQChips]kvm.IRQChip
	err error // from saveSources
}

func (p *irqchipPart) StateID() string      { return "irqchip" }
func (p *irqchipPart) StateVersion() uint16 { return 1 }

func (p *irqchipPart) SaveState(b []byte) []byte {
	p.m.saveErr = errors.Join(p.m.saveErr, p.err)
	for i := range p.s {
		b = append(b, p.s[i][:]...)
	}
	return b
}

func (p *irqchipPart) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	for i := range p.s {
		r.ReadInto(p.s[i][:])
		if id := binary.LittleEndian.Uint32(p.s[i][:]); int(id) != i {
			r.Failf("interrupt controller %d in the place of %d", id, i)
		}
	}
	if err := r.Done(); err != nil {
		return err
	}
	p.m.vectors.clearStaleRemoteIRR(&p.s[kvm.IOAPIC])
	for i := range p.s {
		if err := p.m.vm.SetIRQChipState(&p.s[i]); err != nil {
			return fmt.Errorf("%w: %w", ErrState, err)
		}
	}
	return nil
}
