package vmm

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Branch holds the callbacks of a machine that runs in a branch: on a private view of its memory (memory.RAM.Branch),
// and isolated from the outside. Its NICs receive only what Feed gives them and don't use their taps. Of the callbacks
// in Config, only OnMemoryFault is called. The disks' files must provide their own isolation.
type Branch struct {
	// Transmit receives each frame that the guest sends, with the device lock held. All other output is dropped.
	Transmit func(nic int, frame []byte)
	// Stuck is called when the guest has stopped making progress or soon will, for example because it has requested a
	// reset, or a failed disk request is held in flight. Its state is still valid. Neither function may block.
	Stuck func(why string)
	// Failed is called when a fault of this host has corrupted the guest's state.
	Failed func(error)
	// Cancelled is polled while the branch is set up, which is slow for a large guest. If it returns true,
	// Machine.Branch fails with ErrStopped. It may be nil.
	Cancelled func() bool
}

// branch is the state of an active branch. It replaces the machine's Output for the duration.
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

// Halted is the state in which a machine stopped in a branch.
type Halted struct {
	State  []byte  // for LoadState
	Unread []Frame // frames from Feed for which the guest had no receive buffers yet
	err    error
}

// Frame is a frame for a NIC, including its header.
type Frame struct {
	NIC  int
	Data []byte
}

var errNoBranch = errors.New("the machine is in no branch")

// Branch starts a branch. The machine must be stopped, and memory.RAM.SplitImage must have been called. After that,
// Rewind, LoadState and Start run it, any number of times. Branch, Rewind, Halt, Merge and Unbranch must not be called
// concurrently.
func (m *Machine) Branch(to Branch) error {
	b := &branch{to: to, written: memory.NewPageSet(m.ram.Pages()), halted: make(chan Halted, 1)}
	if err := m.enter(b); err != nil {
		return fmt.Errorf("begin a branch: %w", err)
	}
	err := m.unmapPrefaulted(to.Cancelled) // without the device lock: slow for a large guest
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

// enter switches the devices into branch b, or out of the branch if b is nil.
func (m *Machine) enter(b *branch) error {
	m.Lock()
	defer m.Unlock()
	if err := m.mustBeIdle(); err != nil {
		return err
	}
	m.branch.Store(b)
	m.prefaulted, m.ready = nil, false
	for _, n := range m.devices.nets.all() {
		n.SetFed(b != nil)
	}
	if f := m.devices.flash; f != nil {
		f.KeepCode(b != nil)
	}
	return nil
}

// Rewind resets the memory of a machine that is stopped in a branch to the image. changed holds the pages of the image
// that have changed since the last Rewind.
func (m *Machine) Rewind(changed *memory.PageSet) error {
	m.Lock()
	defer m.Unlock()
	b, err := m.harvestBranch()
	if err == nil {
		err = m.ram.Rewind(b.written, changed)
	}
	if err == nil {
		err = m.dirty.clear()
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

// flushTLB drops a vCPU's cached translations after its page tables were changed externally. KVM has no ioctl for this,
// but flushes when it loads a new root, as it does when CR3 changes (kvm_mmu_reset_context, kvm_mmu_load). Loading the
// state is not enough, because it may have the old CR3.
func (v *vcpu) flushTLB() error {
	var s kvm.Sregs
	if err := v.kvm.Sregs(&s); err != nil {
		return err
	}
	s.CR3 ^= memory.PageSize
	s.InterruptBitmap = [4]uint64{}
	return v.kvm.SetSregs(&s)
}

// harvestBranch collects the pages written in the branch since the last Rewind. The caller holds the device lock.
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

// Feed queues a frame for a guest that runs in a branch. It is delivered as soon as the guest has receive buffers.
func (m *Machine) Feed(nic int, frame []byte) {
	m.Lock()
	defer m.Unlock()
	if n, ok := m.devices.nets.at(nic); ok {
		n.Feed(frame)
	}
}

// Halt stops a machine that runs in a branch and returns its state. Stop must not be called concurrently.
func (m *Machine) Halt() (Halted, error) {
	b := m.branch.Load()
	if b == nil || !m.Running() {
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

// onPause replaces Config.OnPause in a branch, where only Halt requests a pause.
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

// Merge writes the memory of a halted machine back to the image.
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

// Unbranch ends the branch of a stopped machine, whose memory is then the image again. After an error the machine must
// not run.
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

// onPause returns the current pause callback, or nil if there is none.
func (m *Machine) onPause() func(*Pause) bool {
	if b := m.branch.Load(); b != nil {
		return b.onPause
	}
	return m.cfg.OnPause
}

// notifyPower reports a power event to the branch or to Config.OnPower.
func (m *Machine) notifyPower(e platform.PowerEvent) {
	if b := m.branch.Load(); b != nil {
		b.to.Stuck("the guest is paused after this: " + e.String())
	} else if m.cfg.OnPower != nil {
		go m.cfg.OnPower(e)
	}
}

// diskFailed reports a disk error, and returns whether to withhold it from the guest.
func (m *Machine) diskFailed(e DiskError) (hold bool) {
	if b := m.branch.Load(); b != nil {
		b.to.Stuck(e.Error())
		return true
	}
	return m.cfg.OnDiskError != nil && m.cfg.OnDiskError(e)
}
