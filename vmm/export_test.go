package vmm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// Mistake is one that a VMM could make. Tests of what finds mistakes build their machines with it.
type Mistake struct {
	// state changes what is saved of a vCPU.
	state func(m *Machine, id int, s *vcpuState)
	// hasty has the first vCPU's state saved as soon as that one has stopped.
	hasty bool
	// forgets is a guest-physical page that is never captured again after the first time.
	forgets uint64
}

// New makes a machine with the mistake.
func (k Mistake) New(cfg Config) (*Machine, error) {
	var m *Machine
	onPause := cfg.OnPause
	cfg.OnPause = func(p *Pause) bool {
		if k.forgets != 0 {
			if err := m.forgetPage(k.forgets); err != nil {
				panic(err)
			}
		}
		return onPause(p)
	}
	m, err := New(cfg)
	if err != nil {
		return nil, err
	}
	var early earlyState
	if k.hasty {
		m.syncRegs = false // another thread than the vCPU's reads its registers
		go early.read(m)
	}
	for i, part := range m.saveOrder {
		if v, ok := part.(*vcpu); ok {
			m.saveOrder[i] = mistaken{v, func(s *vcpuState) {
				if k.state != nil {
					k.state(m, v.id, s)
				}
				if k.hasty && v.id == 0 {
					early.put(m, s)
				}
			}}
		}
	}
	return m, nil
}

// mistaken is a vCPU whose state is saved as something else.
type mistaken struct {
	*vcpu
	change func(*vcpuState)
}

func (v mistaken) SaveState(b []byte) []byte {
	s := v.state
	s.xsave = append([]byte(nil), s.xsave...)
	v.change(&s)
	return s.append(b)
}

// earlyState is what was saved of the first vCPU as soon as it had stopped for a pause, whatever the others did.
type earlyState struct {
	sync.Mutex
	round uint64 // the pause's
	state *vcpuState
}

func (e *earlyState) read(m *Machine) {
	g, v := &m.gate, m.vcpus[0]
	for last := ^uint64(0); ; time.Sleep(50 * time.Microsecond) {
		g.Lock()
		round, closing := g.round, g.closing
		stopped := g.requested && g.started && g.crew.arrived.Load() > 0 && !m.allArrived() && !v.inGuest.Load()
		g.Unlock()
		if closing {
			return
		}
		if !stopped || round == last {
			continue
		}
		last = round
		s := &vcpuState{xsave: make([]byte, len(v.state.xsave))}
		s.msrs.N = v.state.msrs.N
		for i := range s.msrs.Entries {
			s.msrs.Entries[i].Index = v.state.msrs.Entries[i].Index
		}
		if err := errors.Join(s.readByIoctl(v), s.readRest(v)); err != nil {
			return // the machine is closed
		}
		e.Lock()
		e.round, e.state = round, s
		e.Unlock()
	}
}

// put replaces the state with the early one of the same pause, if there is one.
func (e *earlyState) put(m *Machine, s *vcpuState) {
	m.gate.Lock()
	round := m.gate.round
	m.gate.Unlock()
	e.Lock()
	defer e.Unlock()
	if e.state != nil && e.round == round {
		*s = *e.state
	}
}

// forgetPage has KVM forget that a page was written.
func (m *Machine) forgetPage(gpa uint64) error {
	page := gpa / memory.PageSize
	one := []uint64{1 << (page % 64)}
	return m.vm.ClearDirtyLog(0, page&^63, 64, one)
}

// Mistakes are some of each kind, by name. page is one that the guest writes all the time.
func Mistakes(page uint64) map[string]Mistake {
	vector := func(s *vcpuState, reg int, n int) (word []byte, bit uint32) {
		return s.lapic[reg+16*(n/32):], 1 << (n % 32)
	}
	const firstMessage, lastMessage, timerStart = 0x40, 0x7f, 0x380
	var before vcpuState
	return map[string]Mistake{
		"a vCPU goes on after it was saved": {state: func(_ *Machine, id int, s *vcpuState) {
			if id == 0 {
				*s, before = before, *s
				if s.xsave == nil { // the first time
					*s = before
				}
			}
		}},
		"a vCPU is saved before the others have stopped": {hasty: true},
		"interrupts that wait are not saved": {state: func(_ *Machine, _ int, s *vcpuState) {
			for n := firstMessage; n <= lastMessage; n++ {
				word, bit := vector(s, lapicIRR, n)
				binary.LittleEndian.PutUint32(word, binary.LittleEndian.Uint32(word)&^bit)
			}
		}},
		"an interrupt is delivered again": {state: func(m *Machine, id int, s *vcpuState) {
			word, bit := vector(s, lapicIRR, firstMessage+4*((id+1)%len(m.vcpus))) // of the other vCPU
			binary.LittleEndian.PutUint32(word, binary.LittleEndian.Uint32(word)|bit)
		}},
		"a vCPU's timer is not saved": {state: func(_ *Machine, id int, s *vcpuState) {
			if id != 1 {
				return
			}
			clear(s.lapic[timerStart : timerStart+4])
			for i, e := range s.msrs.Entries[:s.msrs.N] {
				if e.Index == msrTSCDeadline {
					s.msrs.Entries[i].Value = 0
				}
			}
		}},
		"time goes back": {state: func(_ *Machine, _ int, s *vcpuState) {
			for i, e := range s.msrs.Entries[:s.msrs.N] {
				if e.Index == msrTSC {
					s.msrs.Entries[i].Value -= 1 << 33
				}
			}
		}},
		"a vCPU has the vector registers of another": {state: func(m *Machine, id int, s *vcpuState) {
			copy(s.xsave, m.vcpus[(id+1)%len(m.vcpus)].state.xsave)
		}},
		"a written page is not captured": {forgets: page},
	}
}

// SavedIsNow compares what is saved of the vCPUs with what they have. It is for a pause.
func (m *Machine) SavedIsNow() error {
	var err error
	for _, v := range m.vcpus {
		saved, now := &v.state, &vcpuState{xsave: make([]byte, len(v.state.xsave))}
		now.msrs.N = saved.msrs.N
		for i := range now.msrs.Entries {
			now.msrs.Entries[i].Index = saved.msrs.Entries[i].Index
		}
		mp, e := v.kvm.MPState()
		if e = errors.Join(e, now.readByIoctl(v)); e != nil {
			return e
		}
		saved.sregs.InterruptBitmap, now.sregs.InterruptBitmap = [4]uint64{}, [4]uint64{} // the same is in the events
		differs := func(what string, same bool) {
			if !same {
				err = errors.Join(err, fmt.Errorf("vCPU %d has other %s than were saved", v.id, what))
			}
		}
		differs("registers", saved.regs == now.regs)
		differs("special registers", saved.sregs == now.sregs)
		differs("events", saved.events == now.events)
		differs("debug registers", saved.debug == now.debug)
		differs("extended control registers", saved.xcrs == now.xcrs)
		differs("vector registers", bytes.Equal(saved.xsave, now.xsave))
		differs("states of execution", saved.mp == mp)
		for i, e := range now.msrs.Entries[:now.msrs.N] {
			if e.Index != msrTSC && (e.Index != msrTSCDeadline || e.Value != 0) { // the timer may just have run off
				differs(fmt.Sprintf("values of MSR %#x", e.Index), e == saved.msrs.Entries[i])
			}
		}
	}
	return err
}

// SaveInParallel has each vCPU's thread save all of its state, as on a host with CPUs to spare.
func (m *Machine) SaveInParallel() {
	m.spin, m.parallelSave, m.vcpuHelpers = true, true, len(m.vcpus)-1
}

// Sleeping is how many vCPUs have executed nothing since their state was saved.
func (m *Machine) Sleeping() (n int) {
	for _, v := range m.vcpus {
		if v.asleep.halted {
			n++
		}
	}
	return n
}
