package vmm

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/boot"
	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Boot loads the kernel and points the first vCPU at its entry. The other vCPUs wait for a SIPI. Guest memory must be
// all zero. Any earlier state is discarded.
func (m *Machine) Boot() error {
	m.Lock()
	defer m.Unlock()
	if err := m.mustBeIdle(); err != nil {
		return fmt.Errorf("boot: %w", err)
	}
	if m.used {
		if err := m.forgetState(); err != nil {
			return fmt.Errorf("boot: %w", err)
		}
	}
	m.dirty.choosePageSize()
	if m.cfg.Firmware != nil {
		// Only a cold boot does this: as on real hardware, a reset keeps the installed firmware.
		if err := m.prepareFirmware(); err != nil {
			return fmt.Errorf("boot: %w", err)
		}
	}
	if err := m.load(); err != nil {
		return fmt.Errorf("boot: %w", err)
	}
	m.ready, m.used = true, true
	return nil
}

// load writes the boot image into guest memory and points the first vCPU at its entry. Memory must be all zero and all
// vCPUs in their power-on state. It is used for the first boot and for every reset, so its inputs must not have changed
// since the machine was created. The caller holds the device lock.
func (m *Machine) load() error {
	m.plugs.powerOn()
	if m.cfg.Firmware != nil {
		if m.hasBIOS() {
			if err := m.devices.flash.ShadowBIOS(m.ram); err != nil {
				return err
			}
		}
		return m.vcpus[0].enter(boot.ResetVector())
	}
	if err := m.setMemoryTypes(); err != nil {
		return err
	}
	e, err := boot.Load(m.ram, boot.Params{Kernel: m.cfg.Kernel, Initrd: m.cfg.Initrd, Cmdline: m.cfg.Cmdline, CPUs: m.cfg.CPUs, FirstSlot: m.cfg.FirstSlot, Identity: m.cfg.Identity})
	if err != nil {
		return err
	}
	return m.vcpus[0].enter(e)
}

// setMemoryTypes enables the MTRRs of all vCPUs, as firmware does before it starts a kernel: memory is write-back,
// except for the device range below 4 GiB. With MTRRs disabled, Linux also disables PAT. A guest with firmware gets the
// power-on values instead: OVMF relies on that, programs them itself and copies them to the other CPUs.
func (m *Machine) setMemoryTypes() error {
	if !m.model.Features.Has("mtrr") {
		return nil
	}
	const uncacheable, writeBack, valid, on = 0, 6, 1 << 11, 1 << 11
	const devices = 4<<30 - memory.LowLimit // a power of two, and LowLimit a multiple of it
	for _, v := range m.vcpus {
		for _, r := range []kvm.MSREntry{
			{Index: cpu.MSRMTRRBase0, Value: memory.LowLimit | uncacheable},
			{Index: cpu.MSRMTRRMask0, Value: 1<<m.model.PhysBits - devices | valid},
			{Index: cpu.MSRMTRRType, Value: writeBack | on},
		} {
			if err := setMSR(v.kvm, r.Index, r.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// enter loads the vCPU's registers from e.
func (v *vcpu) enter(e boot.Entry) error {
	var s kvm.Sregs
	if err := v.kvm.Sregs(&s); err != nil {
		return err
	}
	data := segment(e.Data)
	s.CS, s.DS, s.ES, s.FS, s.GS, s.SS = segment(e.CS), data, data, data, data, data
	s.TR, s.LDT = segment(e.TR), segment(e.LDT)
	s.GDT = kvm.Table{Base: e.GDT.Base, Limit: e.GDT.Limit}
	s.IDT = kvm.Table{Base: e.IDT.Base, Limit: e.IDT.Limit}
	s.CR0, s.CR3, s.CR4, s.EFER = e.CR0, e.CR3, e.CR4, e.EFER
	if err := v.kvm.SetSregs(&s); err != nil {
		return err
	}
	v.changed()
	return v.kvm.SetRegs(&kvm.Regs{RIP: e.RIP, RSP: e.RSP, RSI: e.RSI, RBX: e.RBX, RFLAGS: e.RFLAGS})
}

func segment(s boot.Segment) kvm.Segment {
	return kvm.Segment{Base: s.Base, Limit: s.Limit, Selector: s.Selector, Type: s.Type, Present: s.Present,
		DPL: s.DPL, DB: s.DB, S: s.S, L: s.L, G: s.G, Unusable: s.Unusable}
}
