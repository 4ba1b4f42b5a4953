package vmm

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Branch is who hears of a machine that runs in a branch: on a private view of its memory (memory.RAM.Branch), and apart from the world. Its network
// cards have what Feed gives them, and leave their taps alone. Of the functions of Config only OnMemoryFault is told anything. Keeping its disks apart is up to their files.
type Branch struct {
	// Transmit takes a frame that the guest sends, with the device lock held. All other output is dropped.
	Transmit func(nic int, frame []byte)
	// Stuck says that the guest does not go on, or not for long: it has asked for a reset, say, or a request to a disk has failed and stays in flight.
	// Its state is as good as any. Neither function may wait.
	Stuck func(why string)
	// Failed says that this host has spoiled the guest's state.
	Failed func(error)
	// Cancelled is polled while the branch begins, which takes long for much memory. True makes that fail with ErrStopped. It may be nil.
	Cancelled func() bool
}

// branch is a Branch with what the machine keeps for it. It is the machine's Output meanwhile.
type branch struct {
	discard
	to      Branch
	written *memory.PageSet
	halted  chan Halted // capacity 1
	failed  atomic.Pointer[error]
}

func (b *branch) Transmit(nic int, frame []byte) { b.to.Transmit(nic, frame) }

func (b *branch) fail(err error) {
	if b.failed.CompareAndSwap(nil, &err) {
		b.to.Failed(err)
	}
}

// Halted is how a machine has stopped in a branch.
type Halted struct {
	State  []byte  // for LoadState
	Unread []Frame // that were fed, and for which the guest had no room yet
	err    error
}

// Frame is one for a network card, with its header.
type Frame struct {
	NIC  int
	Data []byte
}

var errNoBranch = errors.New("the machine is in no branch")

// Branch begins a branch of a machine that does not run, and whose RAM has been parted. From then on it runs by Rewind, LoadState and Start, as often as
// one likes. Branch, Rewind, Halt, Merge and Unbranch are called one at a time.
func (m *Machine) Branch(to Branch) error {
	b := &branch{to: to, written: memory.NewPageSet(m.ram.Pages()), halted: make(chan Halted, 1)}
	if err := m.enter(b); err != nil {
		return fmt.Errorf("begin a branch: %w", err)
	}
	err := m.unmapAhead(to.Cancelled) // without the device lock: it takes a while for much memory
	if err == nil {
		err = m.ram.Branch()
	}
	if err == nil {
		if err = m.ForgetDirty(); err != nil {
			err = errors.Join(err, m.ram.Unbranch())
		}
	}
	if err != nil {
		return fmt.Errorf("begin a branch: %w", errors.Join(err, m.enter(nil)))
	}
	m.limiter.start(m)
	return nil
}

// enter tells the devices of a branch, or of its end.
func (m *Machine) enter(b *branch) error {
	m.Lock()
	defer m.Unlock()
	if err := m.mustBeIdle(); err != nil {
		return err
	}
	m.branch.Store(b)
	m.ahead, m.ready = nil, false
	for _, n := range m.devices.nets.all() {
		n.SetFed(b != nil)
	}
	if f := m.devices.flash; f != nil {
		f.KeepCode(b != nil)
	}
	return nil
}

// Rewind makes the memory of a machine that has stopped in a branch what the image holds. changed are the pages of the image that have changed since the
// last Rewind.
func (m *Machine) Rewind(changed *memory.PageSet) error {
	m.Lock()
	defer m.Unlock()
	b, err := m.harvestBranch()
	if err == nil {
		err = m.ram.Rewind(b.written, changed)
	}
	if err == nil {
		err = m.dirty.clear(true)
	}
	for _, v := range m.vcpus {
		if err == nil {
			err = v.flushTLB()
		}
	}
	if err != nil {
		return fmt.Errorf("take back what the guest has written: %w", err)
	}
	b.failed.Store(nil)
	return nil
}

// flushTLB has a vCPU forget the translations of page tables that were changed behind its back. KVM has no call for that, but flushes when it gives a vCPU
// another root, as it does for another CR3 (kvm_mmu_reset_context, kvm_mmu_load). The loaded state may have the old CR3.
func (v *vcpu) flushTLB() error {
	var s kvm.Sregs
	if err := v.kvm.Sregs(&s); err != nil {
		return err
	}
	s.CR3 ^= memory.PageSize
	s.InterruptBitmap = [4]uint64{}
	return v.kvm.SetSregs(&s)
}

// harvestBranch finds what was written in the branch since the last Rewind. The device lock is held.
func (m *Machine) harvestBranch() (*branch, error) {
	b := m.branch.Load()
	if b == nil {
		return nil, errNoBranch
	}
	if err := m.mustBeIdle(); err != nil {
		return nil, err
	}
	if _, _, _, err := m.dirty.harvest(0); err != nil {
		return nil, err
	}
	b.written.Clear(0, b.written.Words())
	for _, w := range m.dirty.found {
		b.written.Add(w.word, w.all)
	}
	return b, nil
}

// Feed gives a frame to a guest that runs in a branch. It gets it as soon as it has room.
func (m *Machine) Feed(nic int, frame []byte) {
	m.Lock()
	defer m.Unlock()
	if n, ok := m.devices.nets.at(nic); ok {
		n.Feed(frame)
	}
}

// Halt is Stop for a machine that runs in a branch, and keeps its state. Nobody else may stop it meanwhile.
func (m *Machine) Halt() (Halted, error) {
	b := m.branch.Load()
	if b == nil || !m.Runs() {
		return Halted{}, errNoBranch
	}
	m.RequestPause()
	h := <-b.halted
	err := errors.Join(h.err, m.Stop())
	if failed := b.failed.Load(); failed != nil {
		err = *failed
	}
	if err != nil {
		return Halted{}, fmt.Errorf("halt the guest: %w", err)
	}
	return h, nil
}

// onPause is OnPause in a branch, where only Halt asks for one.
func (b *branch) onPause(p *Pause) bool {
	var h Halted
	h.State, h.err = p.State()
	for nic, n := range p.m.devices.nets.all() {
		for _, f := range n.Unread() {
			h.Unread = append(h.Unread, Frame{nic, f})
		}
	}
	select {
	case b.halted <- h:
	default:
	}
	return false
}

// Merge makes the image what the memory of a halted machine holds.
func (m *Machine) Merge() error {
	m.Lock()
	defer m.Unlock()
	b, err := m.harvestBranch()
	if err == nil {
		err = m.ram.Merge(b.written)
	}
	if err != nil {
		return fmt.Errorf("keep what the guest has written: %w", err)
	}
	return nil
}

// Unbranch ends the branch of a machine that has stopped. Its memory is the image again. After an error the machine must not run.
func (m *Machine) Unbranch() error {
	if m.branch.Load() == nil {
		return errNoBranch
	}
	m.limiter.stop()
	m.zapMappings()
	if err := errors.Join(m.ram.Unbranch(), m.enter(nil), m.ForgetDirty()); err != nil {
		return fmt.Errorf("end a branch: %w", err)
	}
	return nil
}

// onPause is who runs in a pause; nil: nobody.
func (m *Machine) onPause() func(*Pause) bool {
	if b := m.branch.Load(); b != nil {
		return b.onPause
	}
	return m.cfg.OnPause
}

// tellPower passes a power event on.
func (m *Machine) tellPower(e platform.PowerEvent) {
	if b := m.branch.Load(); b != nil {
		b.to.Stuck("the guest is paused after this: " + e.String())
	} else if m.cfg.OnPower != nil {
		go m.cfg.OnPower(e)
	}
}

// diskFailed passes an error of a disk on, and says whether to keep it from the guest.
func (m *Machine) diskFailed(e DiskError) (hold bool) {
	if b := m.branch.Load(); b != nil {
		b.to.Stuck(e.Error())
		return true
	}
	return m.cfg.OnDiskError != nil && m.cfg.OnDiskError(e)
}
