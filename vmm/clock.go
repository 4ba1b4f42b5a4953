package vmm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// guestClock is the time at which a loaded machine goes on. Loading state does not start it: it is
// set by Start, from which moment the guest's clocks run again.
type guestClock struct {
	loaded   bool
	advance  time.Duration
	kvmclock time.Duration
	vcpus    []vcpuClock
}

// vcpuClock is what a vCPU's state says of time.
type vcpuClock struct {
	tsc       uint64
	adjust    uint64 // what the guest has added to it, as its TSC_ADJUST says
	deadline  uint64 // of the LAPIC's timer, in TSC units; 0: none
	deadlines bool   // the timer has such
	page      uint64 // guest-physical address of its pvclock; 0: the guest uses none
	reference uint64 // the same of its referencePage
}

// takeClock moves what belongs to time from a vCPU's state to where it waits for Start.
func (s *vcpuState) takeClock(c *vcpuClock) error {
	var t vcpuClock
	var ok bool
	if t.tsc, ok = s.take(msrTSC); !ok {
		return fmt.Errorf("%w: no time stamp counter", ErrState)
	}
	t.deadline, t.deadlines = s.take(msrTSCDeadline)
	for _, e := range s.msrs.Entries[:s.msrs.N] {
		switch {
		case e.Index == msrTSCAdjust:
			t.adjust = e.Value // KVM takes it as it is: the counter does not move by it
		case e.Index == cpu.MSRSystemTime && e.Value&1 != 0: // enabled
			t.page = e.Value &^ 1
		case e.Index == cpu.MSRHyperVReferenceTSC && e.Value&1 != 0:
			t.reference = e.Value &^ (memory.PageSize - 1)
		}
	}
	*c = t
	return nil
}

// AdvanceClock says, before Start, how much later than the loaded checkpoint it is: the guest's TSC
// and kvmclock go on from there. Time never goes backwards: a negative d counts as 0.
func (m *Machine) AdvanceClock(d time.Duration) {
	m.Lock()
	defer m.Unlock()
	m.clock.advance = max(d, 0)
}

// advanceDevices moves the clocks of the devices on. The device lock is held.
func (m *Machine) advanceDevices(d time.Duration) {
	for _, part := range m.devices.all {
		if a, ok := part.(interface{ Advance(time.Duration) }); ok {
			a.Advance(d)
		}
	}
}

// setClock brings the loaded times, moved on, into KVM.
func (m *Machine) setClock() error {
	c := &m.clock
	if !c.loaded {
		return nil
	}
	latest := latestTSC(c.vcpus)
	kvmclock := m.shownClock(latest) + c.advance
	tsc := make([]uint64, len(m.vcpus))
	for i, v := range c.vcpus {
		tsc[i] = latest + cycles(c.advance, m.tscKHz) + v.adjust
	}
	if err := setTSC(m.vcpus, tsc); err != nil {
		return err
	}
	// Read later than the counters, so never behind what the guest has made of them. KVM is not told of the
	// wall time: hosts' wall clocks differ, and step.
	if err := m.vm.SetClock(kvmclock); err != nil {
		return err
	}
	for i, v := range m.vcpus {
		if t := c.vcpus[i]; t.deadlines { // 0, too: the machine may have one of what it ran before
			if err := setMSR(v.kvm, msrTSCDeadline, t.deadline); err != nil {
				return err
			}
		}
		v.kvm.ClockPaused()
	}
	c.loaded, c.advance = false, 0
	return nil
}

// shownClock is the latest kvmclock that the loaded guest can have seen, as such or as Hyper-V's reference time: any vCPU may read any
// one's page.
func (m *Machine) shownClock(latest uint64) time.Duration {
	shown := m.clock.kvmclock
	for _, v := range m.clock.vcpus {
		var seen uint64 // a damaged page tells nothing
		if b := new([pvclockBytes]byte); v.page != 0 && m.ram.Access(v.page, b[:], false) == nil {
			seen = parsePVClock(b).at(latest + v.adjust)
		}
		if b := new([referencePageBytes]byte); v.reference != 0 && m.ram.Access(v.reference, b[:], false) == nil {
			seen = parseReferencePage(b).at(latest + v.adjust)
		}
		shown = max(shown, shownClock(m.clock.kvmclock, m.tscKHz, seen))
	}
	return shown
}

// startTSC has the vCPUs' time stamp counters begin with a small number, as on any machine. KVM has started them at 0, but at the host's rate: once
// they are scaled they are off by a part of what the host's has counted, and a slower one is "negative".
func (m *Machine) startTSC() error {
	tsc := make([]uint64, len(m.vcpus))
	for i := range tsc {
		tsc[i] = 1 // KVM takes 0 for the wish to be in step with the others
	}
	return setTSC(m.vcpus, tsc)
}

// setTSC makes the vCPUs' time stamp counters go on from the given values, all as of now.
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
			// KVM takes a value near the one that it expects for an attempt to keep the vCPUs in
			// step and goes on with its own (kvm_synchronize_tsc). A far one first breaks that;
			// those that follow with the same value are in step with this one just so.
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

// unadjustTSC takes back what the guest has added to the vCPUs' counters, each by its own amount: they are
// in step again. A "negative" counter begins anew. Begun before level 3: guests with a slower counter than their host's may have such.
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

// getMSR reads an MSR; one that the vCPU does not have is 0.
func getMSR(c *kvm.VCPU, index uint32) (uint64, error) {
	one := kvm.MSRs{N: 1}
	one.Entries[0].Index = index
	n, err := c.GetMSRs(&one)
	if err != nil || n != 1 {
		return 0, err
	}
	return one.Entries[0].Value, nil
}
