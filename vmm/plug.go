package vmm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Hot plug has two halves. The host decides whether the machine has a device, with AddDisk, AddNet and Remove. Whether
// the device is visible to the guest is part of the machine's state, and so of a checkpoint. SetDesired sets the
// desired visibility, and a running machine reconciles its state with it.

// DesiredState is the desired visibility of the device in a slot.
type DesiredState int

const (
	Unchanged DesiredState = iota // visible if the machine's state has it visible
	Plugged                       // visible, and reinserted if the guest ejects it
	Ejected                       // the guest is asked to release it; a reset removes it
)

// ejectRetryInterval is the delay before an eject request is repeated. Windows refuses while the device is in use, and
// does not retry by itself.
const ejectRetryInterval = 30 * time.Second

// pluggable is a device model that can occupy a hot-plug slot.
type pluggable interface {
	platform.Stateful
	platform.Resetter
	platform.Activator
	platform.Suspender
	io.Closer
}

// plugs holds a machine's hot-plug slots. It is guarded by the device lock.
type plugs struct {
	m       *Machine
	host    *pci.Host
	devices [platform.LastSlot + 1]pluggable
	desired [platform.LastSlot + 1]DesiredState
	asked   [platform.LastSlot + 1]time.Time // time of the last eject request
	booted  bool                             // the guest got its ACPI tables from this machine

	published atomic.Uint32 // copy of visible, for readers without the lock

	// Checkpointed state.
	visible uint32 // bitmask of slots whose devices the guest sees
	notices pci.Notices
}

// addPlugs creates the hot-plug slots and their initial devices. The caller holds the device lock.
func (m *Machine) addPlugs() error {
	p := &m.plugs
	p.m, p.notices.Eject = m, p.ejected
	for _, c := range m.cfg.Nets[len(m.devices.nets.all()):] {
		if err := m.addNet(c); err != nil {
			return err
		}
		p.desired[c.Slot] = Plugged
	}
	for _, c := range m.cfg.Disks[len(m.devices.disks.all()):] {
		if err := m.addDisk(c); err != nil {
			return err
		}
		p.desired[c.Slot] = Plugged
	}
	if m.cfg.FirstSlot == 0 {
		return nil
	}
	return m.ports.Map(platform.SlotsPort, platform.SlotsSize, &p.notices)
}

// AddDisk adds a disk to the machine. It is invisible to the guest until SetDesired plugs it in.
func (m *Machine) AddDisk(c DiskConfig) error {
	m.Lock()
	defer m.Unlock()
	return m.addDisk(c)
}

// AddNet is AddDisk for a NIC.
func (m *Machine) AddNet(c NetConfig) error {
	m.Lock()
	defer m.Unlock()
	return m.addNet(c)
}

func (m *Machine) addDisk(c DiskConfig) error {
	if err := m.plugs.checkFree(c.Slot); err != nil {
		return err
	}
	b, err := m.newDisk(m.plugs.host, c)
	if err != nil {
		return err
	}
	return m.plugs.add(c.Slot, b)
}

func (m *Machine) addNet(c NetConfig) error {
	if err := m.plugs.checkFree(c.Slot); err != nil {
		return err
	}
	n, err := m.newNet(m.plugs.host, c)
	if err != nil {
		return err
	}
	return m.plugs.add(c.Slot, n)
}

func (p *plugs) checkFree(slot int) error {
	if first := p.m.cfg.FirstSlot; p.m.isClosed.Load() || first == 0 || slot < first || slot > platform.LastSlot || p.devices[slot] != nil {
		return fmt.Errorf("the machine has no free slot %d for hot plug", slot)
	}
	return nil
}

// add registers a slot's new device. Visible or not, it is active whenever the other devices are, because a disk's
// worker also serves replication.
func (p *plugs) add(slot int, device pluggable) error {
	d := &p.m.devices
	p.devices[slot], p.desired[slot], d.all = device, Unchanged, append(d.all, device)
	if d.suspended {
		return nil
	}
	return device.Activate()
}

// Remove removes the last disk or the last NIC from its slot. The caller then closes its file or tap. If the device is
// still visible, the guest sees a surprise removal.
func (m *Machine) Remove(slot int) error {
	m.Lock()
	p, d := &m.plugs, &m.devices
	device := p.at(slot)
	disk, isDisk := device.(diskDevice)
	net, isNet := device.(netDevice)
	if !(isDisk && d.disks.dropLast(disk) || isNet && d.nets.dropLast(net)) {
		m.Unlock()
		return fmt.Errorf("slot %d has neither the last disk nor the last NIC", slot)
	}
	if p.isVisible(slot) {
		p.setVisible(slot, false)
		p.notify(&p.notices.Inserted, slot) // the guest rescans the slot and finds it empty
	}
	device.Suspend()
	p.host.Remove(slot)
	p.devices[slot], d.all = nil, slices.DeleteFunc(d.all, func(o any) bool { return o == device })
	m.Unlock()
	if isDisk {
		disk.Drain()
	}
	m.Lock()
	defer m.Unlock()
	return device.Close()
}

// SetDesired sets the desired state of the device in a slot, and reports whether the guest sees the device. It must be
// called repeatedly while an eject is pending, because a booting guest forgets the request.
func (m *Machine) SetDesired(slot int, w DesiredState) (seen bool) {
	m.Lock()
	defer m.Unlock()
	p := &m.plugs
	if p.at(slot) == nil {
		return false
	}
	if p.desired[slot] != w {
		p.desired[slot], p.asked[slot] = w, time.Time{}
	}
	p.reconcile()
	return p.isVisible(slot)
}

// Pluggable reports whether the guest's ACPI tables include the hot-plug slots. Those of a guest booted by an earlier
// version don't. The state does not record which version booted it, but an operating system enables only the GPEs for
// which its tables have a handler.
func (m *Machine) Pluggable() bool {
	m.Lock()
	defer m.Unlock()
	p := &m.plugs
	return m.cfg.FirstSlot != 0 && (p.booted || p.visible != 0 || m.devices.acpi.GPEEnabled(platform.GPESlots))
}

// Running reports whether the machine has been started and not stopped since.
func (m *Machine) Running() bool {
	m.gate.Lock()
	defer m.gate.Unlock()
	return m.gate.started
}

// VisibleSlots returns the bitmask of slots whose devices the guest sees in a captured state. It is fast, and does not
// validate the state.
func VisibleSlots(state []byte) (slots uint32) {
	if b := platform.Section(state, (*plugs)(nil).StateID()); len(b) >= 4 {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

// SlotState returns a minimal state that holds only the current slots, for VisibleSlots. It needs no pause and takes no
// lock.
func (m *Machine) SlotState() []byte {
	shown := m.plugs.published.Load()
	if shown == 0 {
		return nil
	}
	return platform.AppendState(nil, []platform.Stateful{slotsOnly{&m.plugs, shown}})
}

type slotsOnly struct {
	*plugs
	slots uint32
}

func (s slotsOnly) SaveState(b []byte) []byte { return binary.LittleEndian.AppendUint32(b, s.slots) }

func (p *plugs) at(slot int) pluggable {
	if slot < 0 || slot >= len(p.devices) {
		return nil
	}
	return p.devices[slot]
}

func (p *plugs) isVisible(slot int) bool { return p.visible&(1<<slot) != 0 }

// setVisible attaches a device to the bus or detaches it. A detached device is reset.
func (p *plugs) setVisible(slot int, on bool) {
	p.visible &^= 1 << slot
	if on {
		p.visible |= 1 << slot
	} else {
		p.devices[slot].Reset()
		p.notices.EjectRequested &^= 1 << slot
		p.asked[slot] = time.Time{}
	}
	p.published.Store(p.visible)
	p.host.SetVisible(slot, on)
}

func (p *plugs) notify(register *uint32, slot int) {
	*register |= 1 << slot
	p.m.devices.acpi.RaiseGPE(platform.GPESlots)
}

// reconcile moves each slot towards its desired state. It does nothing while the machine is suspended, whose state must
// remain that of its last checkpoint, or in a branch, which gets its devices from checkpoints.
func (p *plugs) reconcile() {
	if p.m.devices.suspended || p.m.branch.Load() != nil {
		return
	}
	for slot, device := range p.devices {
		switch bit := uint32(1) << slot; {
		case device == nil:
		case p.desired[slot] == Plugged && !p.isVisible(slot):
			p.setVisible(slot, true)
			p.notify(&p.notices.Inserted, slot)
		case p.desired[slot] != Ejected:
			p.notices.EjectRequested &^= bit
		case p.isVisible(slot) && (time.Since(p.asked[slot]) >= ejectRetryInterval || p.notices.EjectRequested&bit != 0):
			p.asked[slot] = time.Now()
			p.notify(&p.notices.EjectRequested, slot)
		}
	}
}

// ejected handles the guest's notification that it has released a slot's device.
func (p *plugs) ejected(slot int) {
	if p.at(slot) != nil && p.isVisible(slot) {
		p.setVisible(slot, false)
		p.reconcile()
	}
}

// powerOn applies the desired states directly, for a guest that is about to boot.
func (p *plugs) powerOn() {
	for slot, device := range p.devices {
		if device != nil && p.desired[slot] != Unchanged {
			p.setVisible(slot, p.desired[slot] == Plugged)
		}
	}
	p.booted, p.notices.Inserted, p.notices.EjectRequested = true, 0, 0
}

// idle reports whether there is nothing to save. The state then has no section for the slots, so a version without hot
// plug can load it.
func (p *plugs) idle() bool { return p.visible|p.notices.Inserted|p.notices.EjectRequested == 0 }

func (p *plugs) StateID() string      { return "pci-slots" }
func (p *plugs) StateVersion() uint16 { return 1 }

// SaveState appends the visible slots u32, the notices Inserted u32 and EjectRequested u32, and for each visible slot a
// length u32 and a machine state whose only part is that device.
func (p *plugs) SaveState(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(le.AppendUint32(le.AppendUint32(b, p.visible), p.notices.Inserted), p.notices.EjectRequested)
	for slot, device := range p.devices {
		if p.isVisible(slot) {
			at := len(b)
			b = platform.AppendState(le.AppendUint32(b, 0), []platform.Stateful{device})
			le.PutUint32(b[at:], uint32(len(b)-at-4))
		}
	}
	return b
}

// RestoreState treats a device that is in the state but not in this machine as surprise-removed: it is better for the
// guest to lose a device than not to run.
func (p *plugs) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	shown, inserted, asked := r.U32(), r.U32(), r.U32()
	var states [len(p.devices)][]byte
	for slot := range states {
		if shown&(1<<slot) != 0 {
			states[slot] = r.Take(int(min(r.U32(), platform.MaxStateBytes)))
		}
	}
	if shown>>len(states) != 0 {
		r.Failf("devices in the slots %#x", shown)
	}
	if err := r.Done(); err != nil {
		return err
	}
	var err error
	for slot, device := range p.devices {
		if has := shown&(1<<slot) != 0; has && device != nil {
			p.setVisible(slot, true)
			err = errors.Join(err, platform.RestoreState(states[slot], []platform.Stateful{device}))
		} else if has {
			p.notify(&inserted, slot)
		}
	}
	p.notices.Inserted, p.notices.EjectRequested = inserted, asked
	return err
}

// restore loads a machine's state, with or without the hot-plug section.
func (m *Machine) restore(state []byte) error {
	p, parts := &m.plugs, m.restoreOrder
	for slot, device := range p.devices {
		if device != nil {
			p.setVisible(slot, false)
		}
	}
	p.booted, p.notices.Inserted, p.notices.EjectRequested = false, 0, 0
	if platform.Section(state, p.StateID()) != nil {
		parts = append(slices.Clip(parts), p)
	}
	return platform.RestoreState(state, parts)
}
