package vmm

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// A guest that boots from a kernel finds all its vCPUs as firmware leaves them, including those that it starts itself,
// and again after a reset: memory is cached, devices are not, and string operations are fast.
func TestCPUsAtAKernelsStart(t *testing.T) {
	power := make(chan platform.PowerEvent, 4)
	m := newMachine(t, Config{MemoryBytes: 16 << 20, CPUs: 2, Kernel: pvhKernel(resetAtOnce(2)), OnPower: func(e platform.PowerEvent) { power <- e }})
	listen(t, m)
	want := map[uint32]uint64{
		cpu.MSRMiscEnable: 0x1801, cpu.MSRMTRRType: 0x806,
		cpu.MSRMTRRBase0: 0x8000_0000, cpu.MSRMTRRMask0: (1<<m.CPU().PhysBits-1)&^0x7fff_ffff | 0x800,
	}
	check := func(when string) {
		t.Helper()
		for _, v := range m.vcpus {
			for index, value := range want {
				if got, err := getMSR(v.kvm, index); err != nil || got != value {
					t.Errorf("%s: register %#x of vCPU %d is %#x, want %#x (%v)", when, index, v.id, got, value, err)
				}
			}
		}
	}
	if err := m.Boot(); err != nil {
		t.Fatal(err)
	}
	check("before the first start")
	start(t, m)
	for range 2 {
		if e := <-power; e != platform.Reset {
			t.Fatalf("power event %v", e)
		}
		check("after the second vCPU was started")
		for _, v := range m.vcpus { // a guest's own settings do not outlive it
			if err := setMSR(v.kvm, cpu.MSRMTRRType, 0); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.Reset(nil); err != nil {
			t.Fatal(err)
		}
	}
}

// Firmware finds them as they are at power-on.
func TestCPUsAtAFirmwaresStart(t *testing.T) {
	m := newMachine(t, Config{CPUs: 2, Firmware: &FirmwareConfig{File: &flashFile{make([]byte, platform.FlashSize)}, Image: tinyFirmware()}})
	if err := m.Boot(); err != nil {
		t.Fatal(err)
	}
	for _, v := range m.vcpus {
		types, err := getMSR(v.kvm, cpu.MSRMTRRType)
		if err != nil || types != 0 {
			t.Errorf("vCPU %d: the memory types are %#x, want them off (%v)", v.id, types, err)
		}
		if misc, err := getMSR(v.kvm, cpu.MSRMiscEnable); err != nil || misc&1 == 0 {
			t.Errorf("vCPU %d: string operations are slow: %#x (%v)", v.id, misc, err)
		}
	}
}

// A guest can program AMD's performance counters without asking CPUID. It reads 0, whatever it has written, on kernels
// that switch them off and on those where they are only kept from it.
func TestPerformanceCountersAreHidden(t *testing.T) {
	const event, counter = 0xc001_0000, 0xc001_0004
	a := newAsm()
	write := func(index, value uint32) { a.imm32([]byte{0xb9}, index).eax(value).edx(0).raw(0x0f, 0x30) }               // wrmsr
	reportMSR := func(index uint32) { a.imm32([]byte{0xb9}, index).eax(0xff).raw(0x0f, 0x32).edx(resetPort).raw(0xef) } // rdmsr, out dx, eax
	write(event, 0x43_0076)                                                                                             // cycles, everywhere, on
	write(counter, 0x1_0000)
	reportMSR(event)
	reportMSR(counter)
	a.edx(platform.ResetPort).eax(platform.ResetValue).raw(0xee).label("x").jmp("x")
	for _, trap := range []bool{false, true} {
		power := make(chan platform.PowerEvent, 1)
		m := newMachine(t, Config{MemoryBytes: 16 << 20, Kernel: pvhKernel(a.bytes()), OnPower: func(e platform.PowerEvent) { power <- e }})
		if trap {
			if err := m.vm.TrapAMDCounters(); err != nil {
				t.Skipf("needs a KVM that filters MSRs (Linux 5.10): %v", err)
			}
		}
		s := listen(t, m)
		if err := m.Boot(); err != nil {
			t.Fatal(err)
		}
		start(t, m)
		if e := <-power; e != platform.Reset {
			t.Fatalf("trap %t: power event %v after %x", trap, e, s.all())
		}
		if gotValues := s.all(); len(gotValues) != 2 || gotValues[0] != 0 || gotValues[1] != 0 {
			t.Errorf("trap %t: the guest reads %x, want two zeros", trap, gotValues)
		}
	}
}

// The number of vCPUs has a limit, and a refusal names it. No KVM is asked for that.
func TestTooManyVCPUs(t *testing.T) {
	for _, n := range []int{0, 65} {
		if _, err := New(Config{MemoryBytes: 64 << 20, CPUs: n}); err == nil || !strings.Contains(err.Error(), "between 1 and 64") {
			t.Errorf("%d vCPUs: %v", n, err)
		}
	}
}
