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

// Hot plug has two halves. That a machine has a device is the host's matter: AddDisk, AddNet and Remove. That the guest sees it is part of the
// machine's state, and so of a checkpoint. Want says what it should see, and a machine that runs brings its state to that.

// DesiredState is what should become of the device in a slot.
type DesiredState int

const (
	AsItIs  DesiredState = iota // the guest sees it if its state says so
	Plugged                     // the guest sees it. If it ejects the device it finds it again
	Ejected                     // the guest is asked to let go of it. A reset ends its hold
)

// askAgain is the pause before a guest is asked again for a device. Windows says no while the device is in use, and does not come back to it.
const askAgain = 30 * time.Second

// pluggable is a device model that can be in a slot for hot plug.
type pluggable interface {
	platform.Stateful
	platform.Resetter
	platform.Activator
	platform.Suspender
	io.Closer
}

// plugs are a machine's slots for hot plug. The device lock guards them.
type plugs struct {
	m       *Machine
	host    *pci.Host
	devices [platform.LastSlot + 1]pluggable
	desired [platform.LastSlot + 1]DesiredState
	asked   [platform.LastSlot + 1]time.Time // when the guest was asked last for a device that is wished away
	booted  bool                             // the guest has got its ACPI tables from this machine

	published atomic.Uint32 // shown, for readers without the lock

	// The state.
	shown   uint32 // slots whose devices the guest sees
	notices pci.Notices
}

// addPlugs makes the slots, and the devices that are in them from the start. The device lock is held.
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

// AddDisk gives the machine one more disk, which the guest does not see before Want says so.
func (m *Machine) AddDisk(c DiskConfig) error {
	m.Lock()
	defer m.Unlock()
	return m.addDisk(c)
}

// AddNet is AddDisk for a network card.
func (m *Machine) AddNet(c NetConfig) error {
	m.Lock()
	defer m.Unlock()
	return m.addNet(c)
}

func (m *Machine) addDisk(c DiskConfig) error {
	if err := m.plugs.free(c.Slot); err != nil {
		return err
	}
	b, err := m.newDisk(m.plugs.host, c)
	if err != nil {
		return err
	}
	return m.plugs.add(c.Slot, b)
}

func (m *Machine) addNet(c NetConfig) error {
	if err := m.plugs.free(c.Slot); err != nil {
		return err
	}
	n, err := m.newNet(m.plugs.host, c)
	if err != nil {
		return err
	}
	return m.plugs.add(c.Slot, n)
}

func (p *plugs) free(slot int) error {
	if first := p.m.cfg.FirstSlot; p.m.isClosed.Load() || first == 0 || slot < first || slot > platform.LastSlot || p.devices[slot] != nil {
		return fmt.Errorf("the machine has no free slot %d for hot plug", slot)
	}
	return nil
}

// add takes a device that was made for a slot. It is active whenever the others are, seen or not: a disk's worker also serves replication.
func (p *plugs) add(slot int, device pluggable) error {
	d := &p.m.devices
	p.devices[slot], p.desired[slot], d.all = device, AsItIs, append(d.all, device)
	if d.suspended {
		return nil
	}
	return device.Activate()
}

// Remove takes the last disk or the last network card out of its slot. The caller closes its file or tap afterwards. A guest that still sees the
// device loses it without a warning.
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
	if p.shows(slot) {
		p.show(slot, false)
		p.tell(&p.notices.Inserted, slot) // it looks, and finds nothing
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

// Want says what should become of the device in a slot, and reports whether the guest sees it. It has to be repeated while the guest is to let go
// of one: a system that is booting forgets that it was asked.
func (m *Machine) Want(slot int, w DesiredState) (seen bool) {
	m.Lock()
	defer m.Unlock()
	p := &m.plugs
	if p.at(slot) == nil {
		return false
	}
	if p.desired[slot] != w {
		p.desired[slot], p.asked[slot] = w, time.Time{}
	}
	p.follow()
	return p.shows(slot)
}

// Pluggable says whether the guest's ACPI tables have the slots for hot plug. Those of one that an earlier version has booted have not. The state does not
// say who has booted it, but an operating system enables just those events for which its tables have a handler.
func (m *Machine) Pluggable() bool {
	m.Lock()
	defer m.Unlock()
	p := &m.plugs
	return m.cfg.FirstSlot != 0 && (p.booted || p.shown != 0 || m.devices.acpi.Listens(platform.GPESlots))
}

// Runs says that the machine was started, and not stopped since.
func (m *Machine) Runs() bool {
	m.gate.Lock()
	defer m.gate.Unlock()
	return m.gate.started
}

// Shown are the slots whose devices the guest sees in a captured state, a bit for each. It is quick, and does not check the state.
func Shown(state []byte) (slots uint32) {
	if b := platform.Section(state, (*plugs)(nil).StateID()); len(b) >= 4 {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

// SlotState is a state from which Shown reads the current slots, and which has nothing else. It needs no pause and takes no lock.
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

func (p *plugs) shows(slot int) bool { return p.shown&(1<<slot) != 0 }

// show puts a device on the bus or takes it off. One that is off is as at power-on.
func (p *plugs) show(slot int, on bool) {
	p.shown &^= 1 << slot
	if on {
		p.shown |= 1 << slot
	} else {
		p.devices[slot].Reset()
		p.notices.Asked &^= 1 << slot
		p.asked[slot] = time.Time{}
	}
	p.published.Store(p.shown)
	p.host.Show(slot, on)
}

func (p *plugs) tell(register *uint32, slot int) {
	*register |= 1 << slot
	p.m.devices.acpi.RaiseGPE(platform.GPESlots)
}

// follow does what is wished. The state of a machine that stands still stays that of its last checkpoint, and a branch gets its devices from there.
func (p *plugs) follow() {
	if p.m.devices.suspended || p.m.branch.Load() != nil {
		return
	}
	for slot, device := range p.devices {
		switch bit := uint32(1) << slot; {
		case device == nil:
		case p.desired[slot] == Plugged && !p.shows(slot):
			p.show(slot, true)
			p.tell(&p.notices.Inserted, slot)
		case p.desired[slot] != Ejected:
			p.notices.Asked &^= bit
		case p.shows(slot) && (time.Since(p.asked[slot]) >= askAgain || p.notices.Asked&bit != 0):
			p.asked[slot] = time.Now()
			p.tell(&p.notices.Asked, slot)
		}
	}
}

// ejected takes the guest's word that it has let go of a slot's device.
func (p *plugs) ejected(slot int) {
	if p.at(slot) != nil && p.shows(slot) {
		p.show(slot, false)
		p.follow()
	}
}

// powerOn has a guest that boots find the devices that it is to have.
func (p *plugs) powerOn() {
	for slot, device := range p.devices {
		if device != nil && p.desired[slot] != AsItIs {
			p.show(slot, p.desired[slot] == Plugged)
		}
	}
	p.booted, p.notices.Inserted, p.notices.Asked = true, 0, 0
}

// idle says that there is nothing to save. Such a machine's state has no section for the slots, so a program that knows none can load it.
func (p *plugs) idle() bool { return p.shown|p.notices.Inserted|p.notices.Asked == 0 }

func (p *plugs) StateID() string      { return "pci-slots" }
func (p *plugs) StateVersion() uint16 { return 1 }

// SaveState appends the slots that are shown u32, the notices Inserted u32 and Asked u32, and for each shown slot the length u32 and the state of
// a machine whose only part is that device.
func (p *plugs) SaveState(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(le.AppendUint32(le.AppendUint32(b, p.shown), p.notices.Inserted), p.notices.Asked)
	for slot, device := range p.devices {
		if p.shows(slot) {
			at := len(b)
			b = platform.AppendState(le.AppendUint32(b, 0), []platform.Stateful{device})
			le.PutUint32(b[at:], uint32(len(b)-at-4))
		}
	}
	return b
}

// RestoreState takes a state with a device that this machine has not got as if that had been pulled out: a guest is better off without a device
// than not running.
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
			p.show(slot, true)
			err = errors.Join(err, platform.RestoreState(states[slot], []platform.Stateful{device}))
		} else if has {
			p.tell(&inserted, slot)
		}
	}
	p.notices.Inserted, p.notices.Asked = inserted, asked
	return err
}

// restore loads a machine's state, with or without the section of the slots.
func (m *Machine) restore(state []byte) error {
	p, parts := &m.plugs, m.restoreOrder
	for slot, device := range p.devices {
		if device != nil {
			p.show(slot, false)
		}
	}
	p.booted, p.notices.Inserted, p.notices.Asked = false, 0, 0
	if platform.Section(state, p.StateID()) != nil {
		parts = append(slices.Clip(parts), p)
	}
	return platform.RestoreState(state, parts)
}
