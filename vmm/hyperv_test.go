package vmm

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Registers of Hyper-V's interface, and where the test guests have its pages.
const (
	hvRuntime, hvReferenceCount     = 0x4000_0010, 0x4000_0020
	hvControl, hvEvents, hvMessages = 0x4000_0080, 0x4000_0082, 0x4000_0083
	hvSource0, hvTimer0, hvCount0   = 0x4000_0090, 0x4000_00b0, 0x4000_00b1

	hypercallPage, referenceTSCPage, assistPages, eventPage, messagePage = guestHeap, guestHeap + 0x1000, guestHeap + 0x10000, guestHeap + 0x2000, guestHeap + 0x3000
)

const smallRAM = 2 * guestHeap // it is copied again and again

// forWindows returns this host's CPU with Hyper-V's interface.
func forWindows(t *testing.T) (*cpu.Model, cpu.Host) {
	t.Helper()
	requireKVM(t)
	host, err := HostCPU()
	if err != nil {
		t.Fatal(err)
	}
	if !host.OffersHyperV() {
		t.Skip("needs a KVM with Hyper-V's interface")
	}
	m, err := cpu.Choose(cpu.HostP, true, []cpu.Host{host})
	if err != nil {
		t.Fatal(err)
	}
	return &m, host
}

type register struct {
	index uint32
	value uint64
}

func (v *vcpu) set(t *testing.T, registers ...register) {
	t.Helper()
	for _, r := range registers {
		if err := setMSR(v.kvm, r.index, r.value); err != nil {
			t.Fatal(err)
		}
	}
}

// hyperVRegisters are those of a machine that stands still, of one vCPU after the other.
func hyperVRegisters(t *testing.T, m *Machine) (all []register) {
	t.Helper()
	for _, v := range m.vcpus {
		for _, r := range cpu.HyperVMSRs {
			value, err := getMSR(v.kvm, r.Index)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, register{r.Index, value})
		}
	}
	return all
}

// loaded makes another machine like m, and loads the image.
func (i image) loaded(t *testing.T, m *Machine) *Machine {
	t.Helper()
	other := newMachine(t, Config{MemoryBytes: smallRAM, CPU: &m.model, CPUs: len(m.vcpus)})
	copy(other.RAM().Bytes(), i.ram)
	if err := other.LoadState(i.state); err != nil {
		t.Fatal(err)
	}
	return other
}

func stop(t *testing.T, m *Machine) {
	t.Helper()
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
}

// Each register of Hyper-V's interface has the guest's value after a move, and its first one after a reset. Loading them leaves memory as it
// is: it may be a replica's.
func TestHyperVRegistersSurvive(t *testing.T) {
	model, _ := forWindows(t)
	m, images := capturedWith(t, Config{MemoryBytes: smallRAM, CPU: model, CPUs: 2})
	load(t, m, countCode, nil)
	first := hyperVRegisters(t, m)
	for i, v := range m.vcpus {
		own := uint64(i)
		v.set(t, register{cpu.MSRHyperVGuestID, 0x8100 << 48}, register{cpu.MSRHyperVHypercall, hypercallPage | 1},
			register{cpu.MSRHyperVReferenceTSC, referenceTSCPage | 1}, register{cpu.MSRHyperVAssistPage, assistPages + own<<12 | 1},
			register{hvControl, 0}, register{hvEvents, eventPage + own<<17 | 1}, register{hvMessages, messagePage + own<<17 | 1})
		for n := range uint64(16) {
			v.set(t, register{hvSource0 + uint32(n), 0x50 + 16*own + n})
		}
		for n := range uint64(4) { // by source n+1, some years from now
			v.set(t, register{hvTimer0 + 2*uint32(n), (n+1)<<16 | 1}, register{hvCount0 + 2*uint32(n), 1<<52 + 4*own + n})
		}
	}
	want := hyperVRegisters(t, m)
	for i, r := range want {
		if r == first[i] {
			t.Errorf("the test leaves register %#x as it was", r.index)
		}
	}
	if err := m.SetDirtyLogging(true); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	eventually(t, "the guest runs", func() bool { return counts(m) })
	m.RequestPause()
	img := <-images
	for _, page := range []int{hypercallPage, assistPages} { // so that what KVM writes there is seen
		copy(img.ram[page:], "mine")
	}

	other := img.loaded(t, m)
	if !bytes.Equal(other.RAM().Bytes(), img.ram) {
		t.Error("loading the state has written into memory")
	}
	start(t, other)
	stop(t, other)
	if got := hyperVRegisters(t, other); !slices.Equal(got, want) {
		t.Errorf("after a move the registers are\n%x\nand were\n%x", got, want)
	}
	if err := other.resetVCPUs(); err != nil {
		t.Fatal(err)
	}
	if got := hyperVRegisters(t, other); !slices.Equal(got, first) {
		t.Errorf("after a reset the registers are\n%x\nand were at first\n%x", got, first)
	}
}

// Windows has its timers send messages, which Linux does not. A periodic one goes on after a move, and one that was to expire meanwhile does.
func TestSyntheticTimersGoOn(t *testing.T) {
	const source, periodic, enabled = 2, 2, 1
	const slot, messages = messagePage + source*256, guestData + 16
	isr := append(newAsm().raw(0x50).store32(slot, 0).raw(0x58).bytes(), isrCount()...) // frees the message's slot, between push and pop rax
	for name, kind := range map[string]uint64{"periodic": periodic, "once": 0} {
		t.Run(name, func(t *testing.T) {
			model, _ := forWindows(t)
			m, images := capturedWith(t, Config{MemoryBytes: smallRAM, CPU: model})
			load(t, m, interruptible(), isr)
			// On a busy machine the timer may expire before the guest's first instruction. Unless the guest receives
			// that message, no other one comes.
			enableLAPIC(t, m.vcpus[0].kvm)
			count := uint64(5 * time.Millisecond / 100)
			if kind != periodic {
				count = uint64(time.Hour / 100) // since the machine was made
			}
			m.vcpus[0].set(t, register{hvMessages, messagePage | 1}, register{hvSource0 + source, 0x40},
				register{hvTimer0, source<<16 | kind | enabled}, register{hvCount0, count})
			if err := m.SetDirtyLogging(true); err != nil {
				t.Fatal(err)
			}
			start(t, m)
			eventually(t, "the guest runs", func() bool { return counts(m) && (kind != periodic || m.peek(messages) > 2) })
			m.RequestPause()
			other := (<-images).loaded(t, m)
			want := other.peek(messages) + 1
			if kind == periodic {
				want += 5
			} else if want != 1 {
				t.Fatal("the timer has expired an hour early")
			}
			other.AdvanceClock(time.Hour)
			start(t, other)
			eventually(t, "the timer's messages arrive", func() bool { return other.peek(messages) >= want })
		})
	}
}

// What a guest computes from its reference page may be ahead of KVM's own clock, and is if its counter is scaled. Its
// time continues from there, and through the page: without that, each clock read would be an exit.
func TestReferenceTimeNeverGoesBack(t *testing.T) {
	const ahead, outage = 50 * time.Millisecond, time.Second
	model, host := forWindows(t)
	rates := []int{host.TSCKHz}
	if host.TSCScaling {
		rates = append(rates, host.TSCKHz/10*7, host.TSCKHz/10*13)
	}
	for _, model.TSCKHz = range rates {
		m, images := capturedWith(t, Config{MemoryBytes: smallRAM, CPU: model, CPUs: 2})
		load(t, m, countCode, nil)
		m.vcpus[0].set(t, register{cpu.MSRHyperVReferenceTSC, referenceTSCPage | 1})
		if err := m.SetDirtyLogging(true); err != nil {
			t.Fatal(err)
		}
		start(t, m)
		eventually(t, "the guest runs", func() bool { return counts(m) })
		m.RequestPause()
		img := <-images
		other := img.loaded(t, m)
		tsc := latestTSC(other.clock.vcpus)
		kvmclock := binary.LittleEndian.Uint64(section(t, img.state, "machine"))
		page := parseReferencePage((*[referencePageBytes]byte)(img.ram[referenceTSCPage:]))
		stable := page.sequence != 0 // not where the host's own clock does not come from its counter
		if seen := page.at(tsc); stable && (seen == 0 || seen > kvmclock+uint64(time.Millisecond)) {
			t.Errorf("at %d kHz %+v gives %d at %d, KVM's clock reads %d a little later", model.TSCKHz, page, seen, tsc, kvmclock)
		}
		seen := time.Duration(kvmclock) + ahead
		page.sequence, page.offset = 1, 0
		theirs := other.RAM().Bytes()[referenceTSCPage:]
		binary.LittleEndian.PutUint32(theirs, page.sequence)
		binary.LittleEndian.PutUint64(theirs[16:], uint64(seen)/100-page.at(tsc)/100)
		if from := other.observedClock(tsc); from <= seen-100 || from > seen {
			t.Errorf("at %d kHz the guest has seen %v, and goes on from %v", model.TSCKHz, seen, from)
		}
		other.AdvanceClock(outage)
		at := other.peek(guestData)
		start(t, other)
		eventually(t, "the guest goes on", func() bool { return other.peek(guestData) > at })
		stop(t, other)
		page = parseReferencePage((*[referencePageBytes]byte)(theirs))
		now, err := getMSR(other.vcpus[0].kvm, hvReferenceCount)
		if least := seen + outage - 100; err != nil || time.Duration(100*now) < least {
			t.Errorf("at %d kHz the guest has seen %v, and %v later it is %v (%v)", model.TSCKHz, seen, outage, time.Duration(100*now), err)
		}
		if stable && page.sequence == 0 {
			t.Errorf("at %d kHz the page is invalid after a move", model.TSCKHz)
		}
		t.Logf("%d kHz: the page is in use: %v", model.TSCKHz, stable)
	}
}

// A guest that sets up its interrupt controller goes on. One that touches what it is not offered faults: no checkpoint would hold that.
func TestHyperVKeepsToWhatIsOffered(t *testing.T) {
	model, _ := forWindows(t)
	ended := make(chan platform.PowerEvent, 1)
	m := newMachine(t, Config{CPU: model, OnPower: func(e platform.PowerEvent) { ended <- e }})
	ecx := func(a *asm, index uint32) *asm { return a.imm32([]byte{0xb9}, index) }
	isr := newAsm()                                                                      // runs at CPL 0
	ecx(isr, hvMessages).eax(messagePage|1).edx(0).raw(0x0f, 0x30).store32(guestData, 1) // wrmsr
	ecx(isr, hvRuntime).raw(0x0f, 0x32).store32(guestData, 2)                            // rdmsr
	isr.raw(0x0f, 0x0b)                                                                  // ud2
	load(t, m, []byte{0xcd, 0x40}, isr.bytes())                                          // int 0x40
	start(t, m)
	if e := <-ended; e != platform.Crashed || m.peek(guestData) != 1 {
		t.Errorf("the guest ends by %v after step %d, want a fault after step 1", e, m.peek(guestData))
	}
}
