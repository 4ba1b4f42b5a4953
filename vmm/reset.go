package vmm

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// resetStep is the number of pages that a reset clears without allowing a pause. It takes a few milliseconds, and adds
// 64 MiB of zero pages to the next checkpoint.
const resetStep = 16384

// powerOnState is the initial state of KVM's in-kernel devices. Each vCPU stores its own.
type powerOnState struct {
	pit   kvm.PIT
	chips [kvm.IRQChips]kvm.IRQChip
}

// savePowerOn records the power-on state. Nothing has run yet, and the threads have not been started.
func (m *Machine) savePowerOn() error {
	if err := m.vm.PITState(&m.powerOn.pit); err != nil {
		return err
	}
	for i := range m.powerOn.chips {
		if err := m.vm.IRQChipState(i, &m.powerOn.chips[i]); err != nil {
			return err
		}
	}
	for _, v := range m.vcpus {
		if err := v.savePowerOn(); err != nil {
			return err
		}
	}
	return nil
}

func (v *vcpu) savePowerOn() (err error) {
	c, s := v.kvm, &v.powerOn
	s.msrs = v.state.msrs
	s.xsave = make([]byte, len(v.state.xsave))
	if s.mp, err = c.MPState(); err != nil {
		return err
	}
	for _, read := range []func() error{
		func() error { return c.Regs(&s.regs) },
		func() error { return c.Sregs(&s.sregs) },
		func() error { return c.Events(&s.events) },
		func() error { return c.DebugRegs(&s.debug) },
		func() error { return c.LAPIC(&s.lapic) },
		func() error { return c.XSAVE(s.xsave) },
	} {
		if err := read(); err != nil {
			return err
		}
	}
	if v.m.model.XCR0() != 0 {
		if err := c.XCRs(&s.xcrs); err != nil {
			return err
		}
	}
	if n, err := c.GetMSRs(&s.msrs); err != nil {
		return err
	} else if n < int(s.msrs.N) {
		return fmt.Errorf("vCPU %d: KVM does not read MSR %#x", v.id, s.msrs.Entries[n].Index)
	}
	s.takeHyperVPages()                // all zero
	return s.takeClock(new(vcpuClock)) // a reset does not reset the clocks
}

// ErrPoweredOff means that the guest has powered itself off, so there is nothing to reset.
var ErrPoweredOff = errors.New("the guest has switched itself off")

// Reset returns the machine to its power-on state, whatever the guest is doing, and reboots it from the machine's
// Config. Everything that the guest has loaded or written is lost, except for its disks. Reset returns when the guest
// runs again. The host side of the machine is unchanged.
//
// For replication, a reset is just another event in the current epoch: earlier disk writes and output are unaffected,
// in-flight requests are dropped as in a power cut, memory becomes dirty, and everything else is machine state. A reset
// can be slow, and allows pauses between its steps. between, if not nil, is called where a pause is advisable, because
// discarded pages otherwise accumulate. A capture taken during a reset has a pending reset event, so a machine restored
// from it starts the reset again.
//
// If the guest is kept paused, Reset waits until it is resumed. It returns ErrStopped if the machine is stopped before
// the reset is complete.
func (m *Machine) Reset(between func()) error {
	m.resets.Lock()
	defer m.resets.Unlock()
	g := &m.gate
	g.Lock()
	if g.closing || !g.started {
		g.Unlock()
		return ErrStopped
	}
	if g.power == platform.PowerOff {
		g.Unlock()
		return ErrPoweredOff
	}
	run := g.runs
	g.power, g.powerReported = platform.Reset, true
	m.summonVCPUs()
	g.Unlock()

	err := m.exclusive(run, m.resetDevices)
	for page := 0; err == nil && page < m.ram.Pages(); {
		err = m.exclusive(run, func() (err error) {
			page, err = m.ram.Clear(page, resetStep)
			return err
		})
		if err == nil && between != nil {
			between()
		}
	}
	if err == nil {
		err = m.exclusive(run, m.reboot)
	}
	if errors.Is(err, ErrStopped) {
		m.Lock()
		m.deferredCopies = nil
		m.Unlock()
		return err
	}
	if err != nil {
		return fmt.Errorf("reset the machine: %w", err)
	}
	return nil
}

// resetDevices ends the devices' in-flight work and resets them.
func (m *Machine) resetDevices() error {
	m.Lock()
	m.deferredCopies = make([]func(), 0)
	m.suspend()
	m.Unlock()
	m.drain()
	m.Lock()
	defer m.Unlock()
	m.powerOnDevices()
	return nil
}

// powerOnDevices resets all devices to their power-on state. The caller holds the device lock.
func (m *Machine) powerOnDevices() {
	for _, d := range m.devices.all {
		if r, ok := d.(platform.Resetter); ok {
			r.Reset()
		}
	}
}

// reboot resets the vCPUs and KVM's in-kernel devices, loads the guest and lets it run.
func (m *Machine) reboot() error {
	m.Lock()
	defer m.Unlock()
	// A Resume may have reactivated the devices.
	if err := m.powerOnAll(); err != nil {
		return err
	}
	if err := m.load(); err != nil {
		return err
	}
	if err := m.activate(); err != nil {
		return fmt.Errorf("start the guest's devices: %w", err)
	}
	copies := m.deferredCopies
	m.deferredCopies = nil
	for _, again := range copies {
		again()
	}
	m.gate.Lock()
	m.gate.power, m.gate.powerReported = 0, false
	m.gate.Unlock()
	return nil
}

// powerOnAll resets the device models, the vCPUs and KVM's in-kernel devices to their power-on state. The caller holds
// the device lock.
func (m *Machine) powerOnAll() error {
	m.suspend()
	m.powerOnDevices()
	for gsi := range kvm.IOAPICInputs {
		if err := m.vm.SetLine(gsi, false); err != nil {
			return err
		}
	}
	if err := m.resetVCPUs(); err != nil {
		return err
	}
	for i := range m.powerOn.chips {
		if err := m.vm.SetIRQChipState(&m.powerOn.chips[i]); err != nil {
			return err
		}
	}
	return m.vm.SetPITState(&m.powerOn.pit)
}

// forgetState returns a stopped machine that has run or was loaded to its initial state. Its disks may have changed
// since, so none of the old state is written to them. The caller holds the device lock.
func (m *Machine) forgetState() error {
	if f := m.devices.flash; f != nil {
		f.Forget()
	}
	m.clock.loaded, m.clock.advance = false, 0
	m.gate.Lock()
	m.gate.power, m.gate.powerReported = 0, false
	m.gate.Unlock()
	return m.powerOnAll()
}

// resetVCPUs resets the vCPUs to their power-on state. Their TSCs keep running, minus the guest's adjustments.
func (m *Machine) resetVCPUs() error {
	adjust := make([]uint64, len(m.vcpus))
	for i, v := range m.vcpus {
		v.abandonAccess()
		// Reading the MP state consumes a pending SIPI, which would otherwise reach the rebooted guest.
		if _, err := v.kvm.MPState(); err != nil {
			return err
		}
		var err error
		if adjust[i], err = getMSR(v.kvm, msrTSCAdjust); err != nil {
			return err
		}
		if err := v.powerOn.write(v); err != nil {
			return err
		}
		if err := v.setHyperVPages(hyperVPages{}); err != nil {
			return err
		}
		v.halfDone = false
		v.changed()
		v.fault.Store(nil)
	}
	return m.unadjustTSC(adjust)
}

// abandonAccess completes, with dummy data, an access to a damaged page that KVM is waiting for. Otherwise its result
// would land in the rebooted guest's registers. The vCPU's thread is at the gate.
func (v *vcpu) abandonAccess() {
	f := v.fault.Load()
	if f == nil || !f.access {
		return
	}
	runtime.LockOSThread() // KVM_RUN temporarily changes this thread's signal mask
	defer runtime.UnlockOSThread()
	const pieces = 16 // more accesses than one instruction makes
	for range pieces {
		a := v.kvm.MMIO()
		if !a.Write {
			for i := range a.Data {
				a.Data[i] = 0xff
			}
		}
		v.kvm.SetImmediateExit(true)
		if err := v.kvm.Run(); err != nil || v.kvm.Exit() != kvm.ExitMMIO {
			return
		}
	}
}
