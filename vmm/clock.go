package vmm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// guestClock holds the times at which a loaded machine resumes. LoadState only stores them: Start sets the guest's
// clocks, which run from then on.
type guestClock struct {
	loaded   bool
	advance  time.Duration
	kvmclock time.Duration
	vcpus    []vcpuClock
}

// vcpuClock is the time-related part of a vCPU's state.
type vcpuClock struct {
	tsc         uint64
	adjust      uint64 // the guest's TSC_ADJUST
	deadline    uint64 // of the LAPIC timer, in TSC units; 0: none
	hasDeadline bool   // the state includes the TSC deadline MSR
	page        uint64 // guest-physical address of its pvclock; 0: the guest uses none
	reference   uint64 // likewise for its referencePage
}

// takeClock moves the time-related MSRs from s to c, where they are kept until Start.
func (s *vcpuState) takeClock(c *vcpuClock) error {
	var t vcpuClock
	var ok bool
	if t.tsc, ok = s.take(msrTSC); !ok {
		return fmt.Errorf("%w: no time stamp counter", ErrState)
	}
	t.deadline, t.hasDeadline = s.take(msrTSCDeadline)
	for _, e := range s.msrs.Entries[:s.msrs.N] {
		switch {
		case e.Index == msrTSCAdjust:
			t.adjust = e.Value // KVM only stores it, without moving the TSC
		case e.Index == cpu.MSRSystemTime && e.Value&1 != 0: // enabled
			t.page = e.Value &^ 1
		case e.Index == cpu.MSRHyperVReferenceTSC && e.Value&1 != 0:
			t.reference = e.Value &^ (memory.PageSize - 1)
		}
	}
	*c = t
	return nil
}

// AdvanceClock sets the time that has passed since the loaded checkpoint; call it before Start. The guest's TSC and
// kvmclock resume that much later. Time never goes backwards: a negative d counts as 0.
func (m *Machine) AdvanceClock(d time.Duration) {
	m.Lock()
	defer m.Unlock()
	m.clock.advance = max(d, 0)
}

// advanceDevices advances the devices' clocks by d. The caller holds the device lock.
func (m *Machine) advanceDevices(d time.Duration) {
	for _, part := range m.devices.all {
		if a, ok := part.(interface{ Advance(time.Duration) }); ok {
			a.Advance(d)
		}
	}
}

// setClock writes the loaded times, plus the advance, to KVM.
func (m *Machine) setClock() error {
	c := &m.clock
	if !c.loaded {
		return nil
	}
	latest := latestTSC(c.vcpus)
	kvmclock := m.observedClock(latest) + c.advance
	tsc := make([]uint64, len(m.vcpus))
	for i, v := range c.vcpus {
		tsc[i] = latest + cycles(c.advance, m.tscKHz) + v.adjust
	}
	if err := setTSC(m.vcpus, tsc); err != nil {
		return err
	}
	// kvmclock was read after the TSCs, so it is never behind the time that the guest derived from them. The wall time
	// is not passed to KVM, because hosts' wall clocks differ and can step.
	if err := m.vm.SetClock(kvmclock); err != nil {
		return err
	}
	for i, v := range m.vcpus {
		if t := c.vcpus[i]; t.hasDeadline { // even if 0: an earlier run may have left a deadline
			if err := setMSR(v.kvm, msrTSCDeadline, t.deadline); err != nil {
				return err
			}
		}
		v.kvm.ClockPaused()
	}
	c.loaded, c.advance = false, 0
	return nil
}

// observedClock returns the latest kvmclock value that the loaded guest can have read, directly or as Hyper-V reference
// time. Any vCPU may read any other's page.
func (m *Machine) observedClock(latest uint64) time.Duration {
	shown := m.clock.kvmclock
	for _, v := range m.clock.vcpus {
		var seen uint64 // stays 0 if the page is damaged
		if b := new([pvclockBytes]byte); v.page != 0 && m.ram.Access(v.page, b[:], false) == nil {
			seen = parsePVClock(b).at(latest + v.adjust)
		}
		if b := new([referencePageBytes]byte); v.reference != 0 && m.ram.Access(v.reference, b[:], false) == nil {
			seen = parseReferencePage(b).at(latest + v.adjust)
		}
		shown = max(shown, observedClock(m.clock.kvmclock, m.tscKHz, seen))
	}
	return shown
}

// startTSC starts the vCPUs' TSCs near zero, as on real hardware. KVM started them at 0, but at the host's rate: once
// scaled they are off by a fraction of the host's TSC value, and a slower TSC is "negative".
func (m *Machine) startTSC() error {
	tsc := make([]uint64, len(m.vcpus))
	for i := range tsc {
		tsc[i] = 1 // KVM treats 0 as a request to synchronize with the other vCPUs
	}
	return setTSC(m.vcpus, tsc)
}

// setTSC sets the vCPUs' TSCs to the given values, all relative to the same instant.
func setTSC(vcpus []*vcpu, tsc []uint64) error {
	first := vcpus[0].kvm
	if first.HasTSCOffset() {
		offset, err := first.TSCOffset()
		if err != nil {
			return err
		}
		now, err := getMSR(first, msrTSC)
		if err != nil {
			return err
		}
		for i, v := range vcpus {
			if err := v.kvm.SetTSCOffset(tsc[i] - (now - offset)); err != nil {
				return err
			}
		}
		return nil
	}
	for i, v := range vcpus {
		if i == 0 || tsc[i] != tsc[i-1] {
			// KVM treats a value near the expected one as an attempt to synchronize the vCPUs, and keeps its own
			// (kvm_synchronize_tsc). Writing a distant value first defeats that. The same heuristic then synchronizes
			// the following vCPUs that get the same value.
			if err := setMSR(v.kvm, msrTSC, tsc[i]+1<<50); err != nil {
				return err
			}
		}
		if err := setMSR(v.kvm, msrTSC, tsc[i]); err != nil {
			return err
		}
	}
	return nil
}

// unadjustTSC subtracts each vCPU's TSC_ADJUST, so that the TSCs are synchronized again. A "negative" TSC is restarted.
// Begun before level 3: a guest whose TSC is slower than its host's may have one.
func (m *Machine) unadjustTSC(adjust []uint64) error {
	now, err := getMSR(m.vcpus[0].kvm, msrTSC)
	if err != nil {
		return err
	}
	now -= adjust[0]
	if int64(now) < 0 {
		return m.startTSC()
	}
	if !slices.ContainsFunc(adjust, func(a uint64) bool { return a != 0 }) {
		return nil
	}
	tsc := make([]uint64, len(m.vcpus))
	for i := range tsc {
		tsc[i] = now
	}
	return setTSC(m.vcpus, tsc)
}

func setMSR(c *kvm.VCPU, index uint32, value uint64) error {
	one := kvm.MSRs{N: 1}
	one.Entries[0] = kvm.MSREntry{Index: index, Value: value}
	n, err := c.SetMSRs(&one)
	if err == nil && n != 1 {
		err = fmt.Errorf("KVM does not take %#x for MSR %#x of vCPU %d", value, index, c.ID())
	}
	return err
}

// getMSR reads an MSR. It returns 0 if the vCPU doesn't have it.
func getMSR(c *kvm.VCPU, index uint32) (uint64, error) {
	one := kvm.MSRs{N: 1}
	one.Entries[0].Index = index
	n, err := c.GetMSRs(&one)
	if err != nil || n != 1 {
		return 0, err
	}
	return one.Entries[0].Value, nil
}
