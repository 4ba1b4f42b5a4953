package pair

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// branch is a replica's machine while it runs the guest too. In lockstep the primary's guest gets a frame for each of
// its steps, with the number of the state that it reaches. A run that gets this frame usually reaches the same state,
// and sometimes makes its own random choice.
type branch struct {
	to      vmm.Branch
	written *memory.PageSet // since the last Rewind
	dice    *dice
	fed     uint64 // the state of the last frame
	// wrong is what differed from the common state when the run began. That can happen if the next epoch was being
	// applied to the image; such a run's output is never released. So it counts only if a failover resumes from it.
	wrong string
}

// ownLots is in how many steps a run leaves the primary's way once.
const ownLots = 25

// Branch and the other methods here are what replica/shadow needs.
func (m *machine) Branch(to vmm.Branch) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	if err := m.ram.Branch(); err != nil {
		return err
	}
	m.branch = &branch{to: to, written: memory.NewPageSet(m.ram.Pages()), dice: m.p.w.dice("run", uint64(m.p.processID.Incarnation))}
	return nil
}

func (m *machine) Rewind(changed *memory.PageSet) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	b := m.branch
	defer b.written.Clear(0, b.written.Words())
	b.fed = 0
	m.p.w.count("runs")
	return m.ram.Rewind(b.written, changed)
}

func (m *machine) Halt() (vmm.Halted, error) {
	if err := m.Stop(); err != nil {
		return vmm.Halted{}, err
	}
	m.lock.Lock()
	defer m.lock.Unlock()
	state, err := m.State()
	return vmm.Halted{State: state}, err
}

func (m *machine) Merge() error {
	m.lock.Lock()
	defer m.lock.Unlock()
	if m.p.dead() {
		return errDead
	}
	if why := m.branch.wrong; why != "" {
		m.p.w.violation("memory", "%v goes on from a run, and when that began %s", m.p, why)
	}
	m.p.w.count("failovers from a run")
	return m.ram.Merge(m.branch.written)
}

func (m *machine) Unbranch() error {
	m.lock.Lock()
	defer m.lock.Unlock()
	if m.running {
		return errors.New("the machine runs")
	}
	m.branch = nil
	return m.ram.Unbranch()
}

func (m *machine) OnReceive(fn func(int, []byte)) {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.received = fn
}

func (m *machine) Feed(_ int, frame []byte) {
	m.lock.Lock()
	defer m.lock.Unlock()
	b, w, id := m.branch, m.p.w, binary.LittleEndian.Uint64(frame)
	if b == nil || !m.running || m.p.dead() {
		return
	}
	if id <= max(b.fed, m.began.id) {
		w.violation("input", "the run on %v from step %d gets a frame twice, or out of order", m.p, m.began.serial)
	}
	b.fed = id
	w.mu.Lock()
	next := w.states[id]
	w.mu.Unlock()
	if next == nil || next.prev != m.now || b.dice.n(ownLots) == 0 {
		m.take(b.dice, false)
		if w.hardware != nil && !m.now.speaks {
			m.advance(func(next *guestState) { next.speaks = true }) // a server replies to every request
			m.send(m.now)
		}
		return
	}
	m.follow(next)
}

// follow has a run do what the primary's guest did to reach its next state; the lock is held.
func (m *machine) follow(next *guestState) {
	for page, value := range next.ram {
		if value != m.now.ram[page] {
			m.write(page, value)
		}
	}
	for _, f := range m.now.flight {
		if !slices.Contains(next.flight, f) && m.land(f) {
			delete(m.landed, f.block)
		}
	}
	if m.now = next; next.speaks {
		m.send(next)
	}
}

// decideEvery has lockstep begin soon, in schedules that are over in seconds. A primary that chooses needs some answers first.
func (w *world) decideEvery() time.Duration {
	if w.mode == raftstate.AlwaysLockstep {
		return 10 * time.Millisecond
	}
	return 300 * time.Millisecond
}
