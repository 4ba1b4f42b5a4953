package vmm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unsafe"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// vcpuState is the complete state of a vCPU. It is saved into preallocated memory, in two steps: vcpu.saveOwn and
// vcpu.saveRest.
type vcpuState struct {
	regs      kvm.Regs
	useSregs2 bool // sregs2 instead of sregs
	sregs     kvm.Sregs
	sregs2    kvm.Sregs2
	events    kvm.Events
	debug     kvm.DebugRegs
	xcrs      kvm.XCRs // all zero if the guest has no XSAVE
	lapic     kvm.LAPIC
	mp        uint32
	msrs      kvm.MSRs
	xsave     []byte
}

const maxXSAVE = 16 << 10 // AMX makes it 11 KiB

const (
	cr0PG   = 1 << 31
	cr4PAE  = 1 << 5
	eferLMA = 1 << 10
)

// saveOwn reads the state that only the vCPU itself changes. It runs on the vCPU's thread, while other vCPUs may still
// be in the guest.
func (v *vcpu) saveOwn() {
	v.complete()
	if v.saveErr = v.stuck(); v.saveErr == nil {
		v.saveErr = v.state.readOwn(v)
	}
}

// saveRest reads the state that other vCPUs can change: pending interrupts and the MP state. All vCPUs must be out of
// the guest. Any thread may call it.
func (v *vcpu) saveRest() {
	if v.saveErr == nil {
		v.saveErr = v.stuck()
	}
	if v.saveErr == nil {
		v.saveErr = v.state.readRest(v)
	}
}

// stuck returns an error if the vCPU is in the middle of an access to a damaged page.
func (v *vcpu) stuck() error {
	if f := v.fault.Load(); f != nil && f.access {
		return fmt.Errorf("vCPU %d waits at a damaged page %d: %w", v.id, f.page, ErrMemoryFault)
	}
	if v.halfDone { // the page has just been repaired
		return fmt.Errorf("vCPU %d has not gone on from a damaged page: %w", v.id, ErrMemoryFault)
	}
	return nil
}

func (s *vcpuState) readOwn(v *vcpu) error {
	if !v.m.syncRegs {
		return s.readByIoctl(v)
	}
	if !v.synced {
		v.resync()
	}
	r, sr, ev := v.kvm.Synced()
	s.regs, s.sregs, s.events = *r, *sr, *ev
	s.sregs.InterruptBitmap = [4]uint64{} // KVM never clears bits in the synced copy; events is authoritative
	if s.events[0] != 0 {
		// An exception is about to be delivered. For a page fault, KVM sets CR2 when the events are read, which was
		// after it synced the special registers.
		if err := v.kvm.Sregs(&s.sregs); err != nil {
			return err
		}
	}
	if v.asleep.stillHalted() {
		return nil
	}
	return s.readOthers(v)
}

// readByIoctl is readOwn without the synced registers. Any thread may call it.
func (s *vcpuState) readByIoctl(v *vcpu) error {
	if err := v.kvm.Regs(&s.regs); err != nil {
		return err
	}
	if err := v.kvm.Events(&s.events); err != nil { // which may change CR2
		return err
	}
	if err := v.kvm.Sregs(&s.sregs); err != nil {
		return err
	}
	return s.readOthers(v)
}

// readOthers reads those of the vCPU's own registers that KVM_RUN does not sync.
func (s *vcpuState) readOthers(v *vcpu) error {
	c, m := v.kvm, v.m
	// The PDPTEs are latched only with PAE paging.
	s.useSregs2 = m.sregs2 && s.sregs.CR0&cr0PG != 0 && s.sregs.CR4&cr4PAE != 0 && s.sregs.EFER&eferLMA == 0
	if s.useSregs2 {
		if err := c.Sregs2(&s.sregs2); err != nil {
			return err
		}
	}
	if err := c.DebugRegs(&s.debug); err != nil {
		return err
	}
	if m.model.XCR0() != 0 {
		if err := c.XCRs(&s.xcrs); err != nil {
			return err
		}
	}
	if err := c.XSAVE(s.xsave); err != nil {
		return err
	}
	m.model.TrimXSAVE(s.xsave)
	if n, err := c.GetMSRs(&s.msrs); err != nil {
		return err
	} else if n < int(s.msrs.N) {
		return fmt.Errorf("vCPU %d: KVM does not read MSR %#x any more", v.id, s.msrs.Entries[n].Index)
	}
	return nil
}

func (s *vcpuState) readRest(v *vcpu) error {
	c := v.kvm
	// Reading the MP state makes the vCPU process a pending INIT, which changes its registers.
	mp, err := c.MPState()
	if err != nil {
		return err
	}
	woken := v.asleep.halted && mp != s.mp
	s.mp = mp
	switch {
	case woken:
		err = s.readByIoctl(v)
	case len(v.m.vcpus) > 1:
		err = c.Events(&s.events) // another vCPU may have sent an NMI
	}
	if err != nil {
		return err
	}
	if err := c.LAPIC(&s.lapic); err != nil {
		return err
	}
	if err := s.reconcileTimer(v); err != nil {
		return err
	}
	reset, err := s.wasReset(v)
	if err != nil {
		return err
	}
	v.asleep.halted = s.mp == kvm.MPHalted || s.mp == kvm.MPUninitialized
	if reset {
		v.changed()
		return s.readByIoctl(v)
	}
	return nil
}

// reconcileTimer ensures that a LAPIC timer interrupt is saved either as pending in the LAPIC or as a future deadline,
// never both. On Intel, any ioctl on a stopped vCPU may deliver the interrupt and clear the deadline (start_hv_timer),
// and the deadline was read earlier.
func (s *vcpuState) reconcileTimer(v *vcpu) error {
	for i := range s.msrs.Entries[:s.msrs.N] {
		e := &s.msrs.Entries[i]
		if e.Index != msrTSCDeadline || e.Value == 0 {
			continue
		}
		v.deadline.N, v.deadline.Entries[0].Index = 1, msrTSCDeadline
		if _, err := v.kvm.GetMSRs(&v.deadline); err != nil {
			return err
		}
		if now := v.deadline.Entries[0].Value; now != e.Value {
			e.Value = now
			return v.kvm.LAPIC(&s.lapic)
		}
	}
	return nil
}

// wasReset reports whether another vCPU may have sent an INIT since readOwn. An INIT disables the LAPIC and leaves RIP
// at one of two addresses.
func (s *vcpuState) wasReset(v *vcpu) (bool, error) {
	if len(v.m.vcpus) == 1 || s.mp == kvm.MPUninitialized || binary.LittleEndian.Uint32(s.lapic[lapicSVR:])&lapicEnabled != 0 {
		return false, nil
	}
	err := v.kvm.Regs(&s.regs)
	return s.regs.RIP == afterINIT || s.regs.RIP == afterSIPI, err
}

const (
	afterINIT = 0xfff0 // Intel SDM volume 3, table 10-1
	afterSIPI = 0      // relative to the segment given by the SIPI
)

// StateID implements platform.Stateful.
func (v *vcpu) StateID() string { return fmt.Sprintf("vcpu%d", v.id) }

// StateVersion implements platform.Stateful.
func (v *vcpu) StateVersion() uint16 { return 1 }

// SaveState appends what the thread has saved:
//
//	regs 144, kind u8 (1 sregs 312 | 2 sregs2 320), events 64, debugregs 128, xcrs 392, lapic 1024,
//	mp_state u32, MSRs u16 x {index u32, value u64}, XSAVE area u32 length without the zeros at
//	its end.
func (v *vcpu) SaveState(b []byte) []byte { return v.state.append(b) }

func (s *vcpuState) append(b []byte) []byte {
	le := binary.LittleEndian
	b = append(b, bytesOf(&s.regs)...)
	if s.useSregs2 {
		b = append(append(b, 2), bytesOf(&s.sregs2)...)
	} else {
		b = append(append(b, 1), bytesOf(&s.sregs)...)
	}
	b = append(b, s.events[:]...)
	b = append(b, s.debug[:]...)
	b = append(b, s.xcrs[:]...)
	b = append(b, s.lapic[:]...)
	b = le.AppendUint32(b, s.mp)
	b = le.AppendUint16(b, uint16(s.msrs.N))
	for _, e := range s.msrs.Entries[:s.msrs.N] {
		b = le.AppendUint32(b, e.Index)
		b = le.AppendUint64(b, e.Value)
	}
	n := len(s.xsave)
	for n >= len(zeros) && bytes.Equal(s.xsave[n-len(zeros):n], zeros[:]) {
		n -= len(zeros)
	}
	for n >= 8 && le.Uint64(s.xsave[n-8:]) == 0 {
		n -= 8
	}
	return codec.AppendBytes(b, s.xsave[:n])
}

// zeros is used to skip the end of an XSAVE area in blocks. Most of the area is unused.
var zeros [256]byte

// decode reads what append wrote. xsave is the size of this host's XSAVE area.
func (s *vcpuState) decode(b []byte, xsave int) error {
	r := codec.NewReader(b)
	r.ReadInto(bytesOf(&s.regs))
	switch kind := r.U8(); kind {
	case 1:
		s.useSregs2 = false
		r.ReadInto(bytesOf(&s.sregs))
	case 2:
		s.useSregs2 = true
		r.ReadInto(bytesOf(&s.sregs2))
	default:
		r.Failf("special registers of kind %d", kind)
	}
	r.ReadInto(s.events[:])
	r.ReadInto(s.debug[:])
	r.ReadInto(s.xcrs[:])
	r.ReadInto(s.lapic[:])
	s.mp = r.U32()
	n := r.U16()
	if n > kvm.MaxMSRs {
		r.Failf("%d MSRs", n)
		n = 0
	}
	s.msrs.N = uint32(n)
	for i := range s.msrs.Entries[:n] {
		index, value := r.U32(), r.U64()
		if _, known := cpu.FindMSR(index); !known && r.Err() == nil {
			r.Failf("MSR %#x is none of a guest's", index)
		}
		s.msrs.Entries[i] = kvm.MSREntry{Index: index, Value: value}
	}
	area := r.Bytes(maxXSAVE)
	if len(area) > xsave {
		r.Failf("an XSAVE area of %d bytes where this host has %d: its CPU lacks features that the guest uses", len(area), xsave)
	}
	if err := r.Done(); err != nil {
		return err
	}
	s.xsave = make([]byte, xsave)
	copy(s.xsave, area)
	return nil
}

// take removes an MSR from the list and returns its value.
func (s *vcpuState) take(index uint32) (value uint64, ok bool) {
	n := 0
	for _, e := range s.msrs.Entries[:s.msrs.N] {
		if e.Index == index {
			value, ok = e.Value, true
			continue
		}
		s.msrs.Entries[n] = e
		n++
	}
	s.msrs.N = uint32(n)
	return value, ok
}

// RestoreState implements platform.Stateful. The TSC and the TSC deadline are kept for Start, which is when they
// resume.
func (v *vcpu) RestoreState(_ uint16, b []byte) error {
	var s vcpuState
	if err := s.decode(b, len(v.state.xsave)); err != nil {
		return err
	}
	v.m.model.TrimXSAVE(s.xsave)
	v.m.vectors.add(&s.lapic)
	var clock vcpuClock
	if err := s.takeClock(&clock); err != nil {
		return err
	}
	v.hyperV = s.takeHyperVPages()
	// On Intel, KVM stores the LAPIC timer's expiry as a TSC value. If that were computed from this machine's previous
	// TSC, the timer could fire minutes late.
	if err := setTSC([]*vcpu{v}, []uint64{clock.tsc}); err != nil {
		return err
	}
	if err := s.write(v); err != nil {
		return fmt.Errorf("%w: %w", ErrState, err)
	}
	v.halfDone = false
	v.changed()
	v.fault.Store(nil)
	v.m.clock.vcpus[v.id] = clock
	return nil
}

// write loads the state into KVM. The order matters: the LAPIC's base address before the LAPIC, the timer's mode before
// its deadline, and pending events last.
func (s *vcpuState) write(v *vcpu) error {
	c := v.kvm
	switch {
	case s.useSregs2 && v.m.sregs2:
		if err := c.SetSregs2(&s.sregs2); err != nil {
			return err
		}
	case s.useSregs2: // without the PDPTEs, which KVM then reads from memory
		copy(bytesOf(&s.sregs)[:unsafe.Offsetof(s.sregs.InterruptBitmap)], bytesOf(&s.sregs2))
		fallthrough
	default:
		if err := c.SetSregs(&s.sregs); err != nil {
			return err
		}
	}
	if err := c.SetRegs(&s.regs); err != nil {
		return err
	}
	if s.xcrs != (kvm.XCRs{}) {
		if err := c.SetXCRs(&s.xcrs); err != nil {
			return err
		}
	}
	if err := c.SetXSAVE(s.xsave); err != nil {
		return err
	}
	if err := c.SetDebugRegs(&s.debug); err != nil {
		return err
	}
	if err := c.SetLAPIC(&s.lapic); err != nil {
		return err
	}
	if err := s.writeMSRs(c); err != nil {
		return err
	}
	if err := c.SetEvents(&s.events); err != nil {
		return err
	}
	return c.SetMPState(s.mp)
}

// writeMSRs sets all MSRs. An MSR that this host lacks is skipped if its value is 0 or the default, as in a guest that
// has never used it.
func (s *vcpuState) writeMSRs(c *kvm.VCPU) error {
	rest := &kvm.MSRs{}
	todo := s.msrs.Entries[:s.msrs.N]
	for len(todo) > 0 {
		rest.N = uint32(copy(rest.Entries[:], todo))
		n, err := c.SetMSRs(rest)
		if err != nil {
			return err
		}
		if n >= len(todo) {
			return nil
		}
		e := todo[n]
		if r, _ := cpu.FindMSR(e.Index); e.Value != 0 && e.Value != r.Default {
			return fmt.Errorf("this host's KVM does not take %#x for the register %s (%#x) of vCPU %d", e.Value, r.Name, e.Index, c.ID())
		}
		todo = todo[n+1:]
	}
	return nil
}
