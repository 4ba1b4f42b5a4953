package vmm

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// The counters of a guest with another rate than its host's begin with a small number, in step, and again with a reset.
func TestScaledTSCBeginsAtZero(t *testing.T) {
	requireKVM(t)
	host, err := HostCPU()
	if err != nil {
		t.Fatal(err)
	}
	if !host.TSCScaling {
		t.Skip("needs a KVM that can scale a guest's time stamp counter")
	}
	for _, khz := range []int{host.TSCKHz / 10 * 7, host.TSCKHz / 10 * 13} {
		model := host.GuestModel()
		model.TSCKHz = khz
		made := time.Now()
		m := newMachine(t, Config{CPUs: 3, CPU: &model})
		check := func(when string) {
			t.Helper()
			tsc := make([]uint64, len(m.vcpus))
			for i, v := range m.vcpus {
				if tsc[i], err = getMSR(v.kvm, msrTSC); err != nil {
					t.Fatal(err)
				}
			}
			if most := cycles(time.Since(made)+time.Second, khz); tsc[0] > tsc[1] || tsc[1] > tsc[2] || tsc[2] > most {
				t.Errorf("at %d kHz %s the vCPUs' counters are %d, read one after the other, want %d at most", khz, when, tsc, most)
			}
		}
		check("at first")
		if err := setTSC(m.vcpus, []uint64{1 << 63, 1 << 63, 1 << 63}); err != nil { // as a released version may have left them
			t.Fatal(err)
		}
		if err := m.unadjustTSC([]uint64{0, 0, 0}); err != nil {
			t.Fatal(err)
		}
		check("after a reset")
	}
}

// What a guest computes from the page that KVM gives it may be ahead of KVM's own clock. It goes on from there.
func TestClockGoesOnFromWhatTheGuestSaw(t *testing.T) {
	const page, ahead = guestHeap, 50 * time.Millisecond
	c, saved := NewCapture(1<<14), make(chan error, 1)
	first := newMachine(t, Config{OnPause: func(p *Pause) bool { saved <- p.Capture(c); return false }})
	load(t, first, countCode, nil)
	if err := setMSR(first.vcpus[0].kvm, cpu.MSRSystemTime, page|1); err != nil {
		t.Fatal(err)
	}
	if err := first.SetDirtyLogging(true); err != nil {
		t.Fatal(err)
	}
	start(t, first)
	eventually(t, "the guest runs", func() bool { return counts(first) })
	first.RequestPause()
	if err := <-saved; err != nil {
		t.Fatal(err)
	}
	ram, state := first.RAM().Bytes(), c.State
	is := parsePVClock((*[pvclockBytes]byte)(ram[page:]))
	var s vcpuState
	if err := s.decode(section(t, state, "vcpu0"), maxXSAVE); err != nil {
		t.Fatal(err)
	}
	tsc, _ := s.take(msrTSC)
	kvmclock := binary.LittleEndian.Uint64(section(t, state, "machine"))
	if seen := is.at(tsc); seen <= is.system || seen > kvmclock+uint64(time.Millisecond) {
		t.Errorf("%+v gives %d at %d, KVM's clock reads %d a little later", is, seen, tsc, kvmclock)
	}
	binary.LittleEndian.PutUint64(ram[page+16:], kvmclock+uint64(ahead)-(is.at(tsc)-is.system))

	m := newMachine(t, Config{CPU: &first.model})
	copy(m.RAM().Bytes(), ram)
	if err := setTSC(m.vcpus, []uint64{tsc + cycles(time.Minute, m.tscKHz)}); err != nil { // this machine has been there for longer
		t.Fatal(err)
	}
	loaded := time.Now()
	if err := m.LoadState(state); err != nil {
		t.Fatal(err)
	}
	// The timer of the LAPIC counts from now on.
	if now, err := getMSR(m.vcpus[0].kvm, msrTSC); err != nil || now < tsc || now > tsc+cycles(time.Since(loaded)+time.Second, m.tscKHz) {
		if movesTSC(t) {
			t.Errorf("the guest's counter was %d, and is %d where its timer is loaded (%v)", tsc, now, err)
		}
	}
	m.AdvanceClock(time.Second)
	start(t, m)
	if now, err := m.vm.Clock(); err != nil || now < time.Duration(kvmclock)+ahead+time.Second {
		t.Errorf("it goes on at %v, %v, and the guest has seen %v a second before", now, err, time.Duration(kvmclock)+ahead)
	}
}

// The vCPUs of a resumed machine are in sync, except for the offset that the guest itself has set between them.
func TestTSCOfSeveralCPUs(t *testing.T) {
	m := newMachine(t, Config{CPUs: 2})
	if !m.vcpus[0].kvm.HasTSCOffset() || !movesTSC(t) {
		t.Skip("needs a KVM with an offset of its own for each vCPU's time stamp counter: this one gives guests the host's")
	}
	offsets := func() (o [2]uint64) {
		for i, v := range m.vcpus {
			var err error
			if o[i], err = v.kvm.TSCOffset(); err != nil {
				t.Fatal(err)
			}
		}
		return o
	}
	const skew = 1 << 33
	m.clock.loaded, m.clock.advance = true, time.Second
	m.clock.vcpus[0] = vcpuClock{tsc: 1 << 50}
	m.clock.vcpus[1] = vcpuClock{tsc: 1<<50 + skew + 1000, adjust: skew} // read a little later
	if err := m.setClock(); err != nil {
		t.Fatal(err)
	}
	if o := offsets(); o[1]-o[0] != skew {
		t.Errorf("the vCPUs are %d apart, want %d", int64(o[1]-o[0]), int64(skew))
	}
	now, err := getMSR(m.vcpus[0].kvm, msrTSC)
	if least := uint64(1<<50 + 1000 + m.tscKHz*1000); err != nil || now < least {
		t.Errorf("the first vCPU's counter is at %d, %v, want %d at least", now, err, least)
	}
	if err := m.unadjustTSC([]uint64{0, skew}); err != nil {
		t.Fatal(err)
	}
	if o := offsets(); o[0] != o[1] {
		t.Errorf("after a reset the vCPUs are %d apart", int64(o[1]-o[0]))
	}
}
