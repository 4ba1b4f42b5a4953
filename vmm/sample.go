package vmm

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/pollux-ha/pollux/vmm/kvm"
)

// exitCounts are a vCPU's exits to user space. Any thread may read them.
type exitCounts struct {
	port, mmio atomic.Uint64
	last       atomic.Uint64 // a busAccess
}

// registerSample is a snapshot of a vCPU's registers.
type registerSample struct {
	regs  kvm.Regs
	sregs kvm.Sregs
	err   error
}

// takeSample runs on the vCPU's thread. It must not read the MP state or pending events: those ioctls change the vCPU.
func (v *vcpu) takeSample() {
	v.wantSample.Store(false)
	s := new(registerSample)
	s.err = errors.Join(v.kvm.Regs(&s.regs), v.kvm.Sregs(&s.sregs))
	v.sample.Store(s)
}

// sampleVCPUs returns a sample of each vCPU, or nil for one that has not responded in time. It is not a pause: each vCPU
// continues at once, so one that hangs stops no other.
func (m *Machine) sampleVCPUs(ctx context.Context) []*registerSample {
	old, fresh := make([]*registerSample, len(m.vcpus)), make([]*registerSample, len(m.vcpus))
	for i, v := range m.vcpus {
		old[i] = v.sample.Load()
		v.wantSample.Store(true)
		v.kick()
	}
	m.poll(ctx, func() bool {
		complete := true
		for i, v := range m.vcpus {
			if s := v.sample.Load(); s != old[i] {
				fresh[i] = s
			} else {
				complete = false
			}
		}
		if !complete { // they may be at the gate
			m.gate.changed.signal(everyone)
			m.gate.crew.orders.signal(everyone)
		}
		return complete
	})
	return fresh
}

// position describes where and in which mode the vCPU executes. It omits arithmetic flags and CR2, which derive from
// guest data.
func (s *registerSample) position() string {
	switch {
	case s == nil:
		return "no response"
	case s.err != nil:
		return s.err.Error()
	}
	const interruptFlag = 1 << 9
	c := &s.sregs
	return fmt.Sprintf("rip=%#x cs=%#x cs_base=%#x cpl=%d interrupts=%t cr0=%#x cr4=%#x cr8=%#x efer=%#x",
		s.regs.RIP, c.CS.Selector, c.CS.Base, c.SS.DPL, s.regs.RFLAGS&interruptFlag != 0, c.CR0, c.CR4, c.CR8, c.EFER)
}

// general lists the registers that may hold guest data.
func (s *registerSample) general() string {
	r, c := &s.regs, &s.sregs
	return fmt.Sprintf("rax=%#x rbx=%#x rcx=%#x rdx=%#x rsi=%#x rdi=%#x rsp=%#x rbp=%#x r8-r15=%#x rflags=%#x cr2=%#x cr3=%#x gdt=%#x idt=%#x",
		r.RAX, r.RBX, r.RCX, r.RDX, r.RSI, r.RDI, r.RSP, r.RBP, []uint64{r.R8, r.R9, r.R10, r.R11, r.R12, r.R13, r.R14, r.R15},
		r.RFLAGS, c.CR2, c.CR3, c.GDT.Base, c.IDT.Base)
}

// exitLines needs no lock and no help from the vCPUs' threads.
func (m *Machine) exitLines() (lines []string) {
	for _, v := range m.vcpus {
		line := fmt.Sprintf("vcpu%d: in_kvm=%t port=%d mmio=%d", v.id, v.inGuest.Load(), v.exits.port.Load(), v.exits.mmio.Load())
		if last := busAccess(v.exits.last.Load()); last != 0 {
			line += fmt.Sprintf(" last=(%v)", last)
		}
		if v.fault.Load() != nil {
			line += " waiting for a damaged page"
		}
		if v.stats != nil {
			stats, err := v.stats.Siblings()
			if err != nil {
				stats = append(stats, err.Error())
			}
			line += " kvm: " + strings.Join(stats, " ")
		}
		lines = append(lines, line)
	}
	return lines
}
