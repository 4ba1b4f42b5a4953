package vmm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/boot"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// isrCount counts at guestData+16, ends the interrupt and returns.
func isrCount() []byte {
	return newAsm().
		raw(0x50).                               // push rax
		eax(guestData+16).raw(0x48, 0xff, 0x00). // inc qword [rax]
		store32(0xfee000b0, 0).                  // EOI
		raw(0x58, 0x48, 0xcf).                   // pop rax; iretq
		bytes()
}

// interruptible enables the LAPIC and counts.
func interruptible() []byte {
	return append(newAsm().store32(0xfee000f0, 0x1ff).bytes(), countCode...)
}

func TestMSIReachesTheGuest(t *testing.T) {
	m := newMachine(t, Config{})
	load(t, m, interruptible(), isrCount())
	m.Lock()
	i, err := m.NewMSI()
	if err != nil {
		t.Fatal(err)
	}
	i.Trigger() // without a route: nothing
	if err := i.Route(0xfee00000, 0x40); err != nil {
		t.Fatal(err)
	}
	m.Unlock()
	start(t, m)
	eventually(t, "the guest counts", func() bool { return m.peek(guestData) > 1000 })
	for n := uint64(1); n <= 20; n++ {
		m.Lock()
		i.Trigger()
		m.Unlock()
		eventually(t, "the interrupt arrives", func() bool { return m.peek(guestData+16) == n })
	}
	at := m.peek(guestData)
	eventually(t, "the guest goes on", func() bool { return m.peek(guestData) > at })
}

func TestNotify(t *testing.T) {
	const addr = 0xd0001000
	m := newMachine(t, Config{})
	code := newAsm().
		label("again").store32(addr, 7).
		ebx(guestData).raw(0x48, 0xff, 0x03).                                            // inc qword [rbx]
		label("wait").raw(0x48, 0x8b, 0x43, 0x08, 0x48, 0x3b, 0x03).short(0x7c, "wait"). // while [rbx+8] < [rbx]
		jmp("again").bytes()
	load(t, m, code, nil)
	received := make(chan struct{}, 100)
	m.Lock()
	r, err := m.Notify(addr, func() { received <- struct{}{} })
	if err != nil {
		t.Fatal(err)
	}
	m.Unlock()
	start(t, m)
	<-received // Start itself notifies
	grant := func(n uint64) {
		if err := m.RAM().Write(guestData+8, []byte{byte(n), 0, 0, 0, 0, 0, 0, 0}); err != nil {
			t.Fatal(err)
		}
	}
	for n := uint64(1); n <= 10; n++ {
		<-received
		eventually(t, "the guest goes on at once", func() bool { return m.peek(guestData) == n })
		grant(n)
	}
	<-received
	m.Lock()
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	m.Unlock()
	grant(20)
	eventually(t, "the guest goes on", func() bool { return m.peek(guestData) == 21 })
	if n := len(received); n != 0 {
		t.Errorf("%d notifications after Close", n)
	}
}

// The second vCPU waits in the kernel until the first one sends INIT and SIPI.
func TestSecondCPUStartsBySIPI(t *testing.T) {
	const icrHigh, icrLow = 0xfee00310, 0xfee00300
	m := newMachine(t, Config{CPUs: 2})
	code := newAsm().
		store32(0xfee000f0, 0x1ff).
		store32(icrHigh, 1<<24).store32(icrLow, 0x4500). // INIT
		store32(icrHigh, 1<<24).store32(icrLow, 0x4630). // SIPI: 0x3000:0
		bytes()
	load(t, m, append(code, countCode...), nil)
	// In real mode: xor ax,ax; mov ds,ax; 1: inc word [0x9000]; cmp word [0x9000],3; jne 1b; 2: hlt; jmp 2b
	ap := []byte{0x31, 0xc0, 0x8e, 0xd8, 0xff, 0x06, 0x00, 0x90, 0x83, 0x3e, 0x00, 0x90, 0x03, 0x75, 0xf5, 0xf4, 0xeb, 0xfd}
	if err := m.RAM().Write(0x30000, ap); err != nil {
		t.Fatal(err)
	}
	if s, err := m.vcpus[1].kvm.MPState(); err != nil || s != kvm.MPUninitialized {
		t.Fatalf("the second vCPU is in state %d, %v", s, err)
	}
	start(t, m)
	eventually(t, "the second vCPU runs", func() bool { return m.peek(0x9000)&0xffff == 3 })
	eventually(t, "the first one too", func() bool { return m.peek(guestData) > 1000 })
}

// twoCPUs makes a machine whose second vCPU counts at guestData+64.
func twoCPUs(t testing.TB, cfg Config) *Machine {
	cfg.CPUs = 2
	m := newMachine(t, cfg)
	load(t, m, countCode, nil)
	second := newAsm().ebx(guestData+64).label("again").raw(0x48, 0xff, 0x03).jmp("again").bytes()
	if err := m.RAM().Write(guestCode+0x800, second); err != nil {
		t.Fatal(err)
	}
	e := userEntry()
	e.RIP = guestCode + 0x800
	e.TR = boot.Segment{Selector: selTSS, Base: guestTSS, Limit: 0x67, Type: 0xb, Present: 1}
	if err := m.vcpus[1].enter(e); err != nil {
		t.Fatal(err)
	}
	if err := m.vcpus[1].kvm.SetMPState(kvm.MPRunnable); err != nil {
		t.Fatal(err)
	}
	return m
}

// A vCPU that executes nothing between two pauses is known to, and most of its registers are not read again. What another one sends it
// may change them: then they are.
func TestSleepingVCPU(t *testing.T) {
	const icrHigh, icrLow = 0xfee00310, 0xfee00300
	const sendINIT, sendSIPI = guestData + 32, guestData + 40 // the first vCPU does when they are not 0
	paused := make(chan error)
	var m *Machine
	m = newMachine(t, Config{CPUs: 2, OnPause: func(*Pause) bool {
		paused <- m.SavedIsNow()
		return true
	}})
	code := newAsm().
		store32(0xfee000f0, 0x1ff).
		label("wait").eax(sendINIT).raw(0x83, 0x38, 0).je("wait"). // cmp dword [rax], 0
		store32(icrHigh, 1<<24).store32(icrLow, 0x4500).
		label("again").eax(sendSIPI).raw(0x83, 0x38, 0).je("again").
		store32(icrHigh, 1<<24).store32(icrLow, 0x4630).
		bytes()
	load(t, m, append(code, countCode...), nil)
	// In real mode: 1: hlt; jmp 1b
	if err := m.RAM().Write(0x30000, []byte{0xf4, 0xeb, 0xfd}); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	second := m.vcpus[1]
	pause := func() uint32 {
		t.Helper()
		m.RequestPause()
		if err := <-paused; err != nil {
			t.Error(err)
		}
		return second.state.mp
	}
	sleeps := func(state uint32) {
		t.Helper()
		eventually(t, "the second vCPU is in its next state", func() bool { return pause() == state })
		pause()
		if n := m.Sleeping(); n != 1 && second.asleep.exits != nil {
			t.Errorf("in state %d %d vCPUs are known to sleep, want 1", state, n)
		}
	}
	signalGuest := func(what uint64) {
		t.Helper()
		if err := m.RAM().Write(what, []byte{1}); err != nil {
			t.Fatal(err)
		}
	}
	sleeps(kvm.MPUninitialized)
	signalGuest(sendINIT)
	eventually(t, "the second vCPU takes the INIT", func() bool { return pause() == kvm.MPInitReceived })
	signalGuest(sendSIPI)
	sleeps(kvm.MPHalted)
	if s := &second.state; s.sregs.CS.Base != 0x30000 {
		t.Errorf("it is at %#x:%#x", s.sregs.CS.Base, s.regs.RIP)
	}
}

func TestTwoCPUsPauseTogether(t *testing.T) {
	c := NewCapture(1 << 15)
	paused := make(chan error)
	var m *Machine
	m = twoCPUs(t, Config{OnPause: func(p *Pause) bool {
		before := [2]uint64{m.peek(guestData), m.peek(guestData + 64)}
		err := p.Capture(c)
		if after := [2]uint64{m.peek(guestData), m.peek(guestData + 64)}; before != after {
			t.Errorf("a vCPU runs in a pause: %v, then %v", before, after)
		}
		paused <- err
		return true
	}})
	if err := m.SetDirtyLogging(true); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	for range 100 {
		a, b := m.peek(guestData), m.peek(guestData+64)
		m.RequestPause()
		if err := <-paused; err != nil {
			t.Fatal(err)
		}
		eventually(t, "both go on", func() bool { return m.peek(guestData) > a && m.peek(guestData+64) > b })
	}

	other := newMachine(t, Config{CPUs: 2})
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	copy(other.RAM().Bytes(), m.RAM().Bytes())
	if err := other.LoadState(c.State); err != nil {
		t.Fatal(err)
	}
	other.AdvanceClock(time.Millisecond)
	a, b := other.peek(guestData), other.peek(guestData+64)
	start(t, other)
	eventually(t, "both go on in the new machine", func() bool { return other.peek(guestData) > a+100 && other.peek(guestData+64) > b+100 })
}

// A level-triggered interrupt that came between the captures of the LAPICs and of the IOAPIC is not waited for.
func TestIOAPICAwaitsNoLostInterrupt(t *testing.T) {
	var l kvm.LAPIC
	l[lapicISR+16*(0x31/32)+2] = 1 << (0x31 % 8) // vector 0x31 is being handled,
	l[lapicIRR+16*(0x52/32)+2] = 1 << (0x52 % 8) // 0x52 about to be
	var v pendingVectors
	v.add(&kvm.LAPIC{})
	v.add(&l)
	const edge, level, accepted = 0, ioapicLevel, ioapicRemoteIRR
	var chip kvm.IRQChip
	set := func(input int, entry uint64) { binary.LittleEndian.PutUint64(chip[ioapicTable+8*input:], entry) }
	want := []uint64{0x31 | level | accepted, 0x52 | level | accepted, 0x53 | level, 0x54 | edge, 0x55 | level}
	for i, e := range []uint64{0x31 | level | accepted, 0x52 | level | accepted, 0x53 | level | accepted, 0x54 | edge, 0x55 | level} {
		set(i, e)
	}
	v.clearStaleRemoteIRR(&chip)
	for i, w := range want {
		if got := binary.LittleEndian.Uint64(chip[ioapicTable+8*i:]); got != w {
			t.Errorf("input %d: %#x, want %#x", i, got, w)
		}
	}
}

// A vCPU that was woken for a lock just before it went to sleep is woken again where its state is loaded: KVM's state
// does not record the wakeup.
func TestWaiterIsWokenAgain(t *testing.T) {
	code := newAsm().
		ebx(guestData).
		label("count").raw(0x48, 0xff, 0x03). // inc qword [rbx]
		raw(0x48, 0x83, 0x7b, 0x08, 0x00).    // cmp qword [rbx+8], 0
		je("count").                          // it counts until it is signalled to sleep
		raw(0xcd, 0x40).                      // int 0x40
		label("end").jmp("end").
		bytes()
	sleep := []byte{0xf4, 0x48, 0xff, 0x43, 0x10, 0x48, 0xcf} // without interrupts: hlt; inc qword [rbx+16]; iretq
	first, ram, state := snapshot(t, Config{CPUs: 2}, code, counts)
	if !first.model.Features.Has("kvm_pv_unhalt") {
		t.Skip("needs a KVM that wakes vCPUs for locks")
	}
	m := newMachine(t, Config{CPUs: 2})
	copy(m.RAM().Bytes(), ram)
	if err := errors.Join(m.RAM().Write(guestISR, sleep), m.RAM().Write(guestData+8, []byte{1})); err != nil {
		t.Fatal(err)
	}
	if err := m.LoadState(state); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	eventually(t, "the guest wakes up", func() bool { return m.peek(guestData+16) == 1 })
}

// The ACPI tables declare that the timer's interrupt arrives at input 2 of the IOAPIC, as on every PC.
func TestTimerArrivesAtInput2(t *testing.T) {
	m := newMachine(t, Config{})
	c := m.vcpus[0].kvm
	enableLAPIC(t, c)
	var l kvm.LAPIC
	const vectors = 0x50 // of input 0; the others follow
	var chip kvm.IRQChip
	if err := m.vm.IRQChipState(kvm.IOAPIC, &chip); err != nil {
		t.Fatal(err)
	}
	for i := range kvm.IOAPICInputs { // each edge-triggered, to the first LAPIC
		binary.LittleEndian.PutUint64(chip[ioapicTable+8*i:], uint64(vectors+i))
	}
	if err := m.vm.SetIRQChipState(&chip); err != nil {
		t.Fatal(err)
	}
	var pit kvm.PIT
	if err := m.vm.PITState(&pit); err != nil {
		t.Fatal(err)
	}
	binary.LittleEndian.PutUint32(pit[:], 11932)    // channel 0: 100 Hz
	pit[12], pit[13], pit[14], pit[15] = 3, 2, 0, 1 // low and high byte, rate generator, binary, gate open
	if err := m.vm.SetPITState(&pit); err != nil {
		t.Fatal(err)
	}
	var got []int
	eventually(t, "the timer ticks", func() bool {
		if err := c.LAPIC(&l); err != nil {
			t.Fatal(err)
		}
		got = nil
		for v := range 256 {
			if binary.LittleEndian.Uint32(l[lapicIRR+16*(v/32):])&(1<<(v%32)) != 0 {
				got = append(got, v-vectors)
			}
		}
		return got != nil
	})
	if len(got) != 1 || got[0] != 2 {
		t.Errorf("the timer's interrupt arrives at inputs %v", got)
	}
}

// wired has input line of the IOAPIC alone deliver vector 0x40. The guest runs with its LAPIC switched on, and deaf to the PIC.
func wired(t *testing.T, m *Machine, line int, trigger uint64, code, isr []byte) {
	t.Helper()
	code = append(newAsm().store32(0xfee00350, 1<<16).store32(0xfee000f0, 0x1ff).bytes(), code...)
	load(t, m, append(code, countCode...), isr)
	var chip kvm.IRQChip
	if err := m.vm.IRQChipState(kvm.IOAPIC, &chip); err != nil {
		t.Fatal(err)
	}
	binary.LittleEndian.PutUint64(chip[ioapicTable+8*line:], 0x40|trigger)
	if err := m.vm.SetIRQChipState(&chip); err != nil {
		t.Fatal(err)
	}
	if err := m.SetDirtyLogging(true); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	eventually(t, "the guest runs", func() bool { return counts(m) })
}

// An interrupt line that goes up while state is being saved, when the vCPU that it interrupts is out of the guest and
// another is not yet, is never in the IOAPIC alone: that would wait for an EOI that no LAPIC ever sends.
func TestInterruptIsNeverSavedHalf(t *testing.T) {
	const line = 10
	c := NewCapture(1 << 15)
	saved := make(chan error, 1)
	m := newMachine(t, Config{CPUs: 2, OnPause: func(p *Pause) bool { saved <- p.Capture(c); return true }})
	wired(t, m, line, ioapicLevel, nil, isrCount())
	waits := func(chip *kvm.IRQChip) bool {
		return binary.LittleEndian.Uint64(chip[ioapicTable+8*line:])&ioapicRemoteIRR != 0
	}
	for whole := 0; whole < 5; {
		m.RequestStaggeredPause(func() { m.SetIRQ(line, true) })
		if err := <-saved; err != nil {
			t.Fatal(err)
		}
		var held pendingVectors
		held.add(&m.vcpus[0].state.lapic)
		if waits(&m.irqchip.s[kvm.IOAPIC]) { // else the pause was over before it came
			if held[0x40/32]&(1<<(0x40%32)) == 0 {
				t.Fatal("the IOAPIC waits for the end of an interrupt that the LAPIC does not have")
			}
			whole++
		}
		m.SetIRQ(line, false)
		eventually(t, "the guest ends it", func() bool {
			var now kvm.IRQChip
			if err := m.vm.IRQChipState(kvm.IOAPIC, &now); err != nil {
				t.Fatal(err)
			}
			return !waits(&now)
		})
	}
}

// An edge-triggered interrupt that comes while state is being saved reaches the guest that goes on from there: the serial port's, for each byte.
func TestEdgeReachesWhoGoesOn(t *testing.T) {
	type image struct {
		typed      uint64
		ram, state []byte
		err        error
	}
	cfg := Config{MemoryBytes: 8 << 20}
	c, images, typed := NewCapture(1<<11), make(chan image), uint64(0)
	var m *Machine
	cfg.OnPause = func(p *Pause) bool {
		err := p.Capture(c)
		images <- image{typed, bytes.Clone(m.RAM().Bytes()), bytes.Clone(c.State), err}
		return true
	}
	m = newMachine(t, cfg)
	listen := []byte{0x66, 0xba, 0xf9, 0x03, 0xb0, 0x01, 0xee} // mov dx, 0x3f9; mov al, 1; out dx, al
	take := newAsm().
		raw(0x50, 0x52, 0x66, 0xba, 0xf8, 0x03, 0xec). // push rax; push rdx; mov dx, 0x3f8; in al, dx
		raw(0x0f, 0xb6, 0xd0).                         // movzx edx, al: 0 where there is none, as an interrupt may come twice
		eax(guestData+16).raw(0x48, 0x01, 0x10).       // add [rax], rdx
		store32(0xfee000b0, 0).                        // EOI
		raw(0x5a, 0x58, 0x48, 0xcf).                   // pop rdx; pop rax; iretq
		bytes()
	wired(t, m, platform.SerialIRQ, 0, listen, take)
	other := newMachine(t, Config{MemoryBytes: cfg.MemoryBytes})
	for range 8 {
		done := make(chan struct{})
		go func() {
			m.Lock()
			m.devices.serial.Input([]byte{1})
			typed++
			m.Unlock()
			close(done)
		}()
		m.RequestPause()
		is := <-images
		if is.err != nil {
			t.Fatal(is.err)
		}
		<-done
		copy(other.RAM().Bytes(), is.ram)
		if err := other.LoadState(is.state); err != nil {
			t.Fatal(err)
		}
		start(t, other)
		eventually(t, "the guest that goes on has every byte", func() bool { return other.peek(guestData+16) == is.typed })
		if err := other.Stop(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the guest has every byte", func() bool { return m.peek(guestData+16) == typed })
	}
}

// enableLAPIC switches it on before the guest runs. One that is off drops interrupts.
func enableLAPIC(t *testing.T, c *kvm.VCPU) {
	t.Helper()
	var l kvm.LAPIC
	if err := c.LAPIC(&l); err != nil {
		t.Fatal(err)
	}
	binary.LittleEndian.PutUint32(l[lapicSVR:], lapicEnabled|0xff)
	if err := c.SetLAPIC(&l); err != nil {
		t.Fatal(err)
	}
}
