package vmm

import (
	"encoding/binary"
	"testing"

	"github.com/pollux-ha/pollux/vmm/guests/ledger"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// peek reads a register as a guest does, after it has written values to ports.
func peek(m *Machine, from uint64, writes ...[2]uint32) uint32 {
	m.Lock()
	defer m.Unlock()
	for _, w := range writes {
		m.ports.Write(uint64(w[0]), binary.LittleEndian.AppendUint32(nil, w[1]))
	}
	var b [4]byte
	m.ports.Read(from, b[:])
	return binary.LittleEndian.Uint32(b[:])
}

// inSlot is the device ID that a guest finds in a PCI slot; 0xffff: none.
func inSlot(m *Machine, slot uint32) uint32 {
	return peek(m, 0xcfc, [2]uint32{0xcf8, 1<<31 | slot<<11}) >> 16
}

// The test does what a guest's ACPI tables do.
func TestHotPlug(t *testing.T) {
	requireKVM(t)
	const none, aDisk, aNIC = 0xffff, 0x1042, 0x1041
	const inserted, asked, eject = platform.SlotsPort + platform.SlotsInserted, platform.SlotsPort + platform.SlotsEjectRequested, platform.SlotsPort + platform.SlotsEject
	states := make(chan []byte, 1)
	cfg := Config{MemoryBytes: 64 << 20, Kernel: ledger.Image(), FirstSlot: 7, Disks: []DiskConfig{{File: disk(t, 16<<20)}},
		OnPause: func(p *Pause) bool {
			state, err := p.State()
			if err != nil {
				t.Error(err)
			}
			states <- state
			return true
		}}
	m := newMachine(t, cfg)
	state := func() []byte { m.RequestPause(); return <-states }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(m.Boot())
	release := m.holdVCPUs() // the guest must not use the PCI ports meanwhile
	start(t, m)
	tap, _ := wire(t)
	must(m.AddDisk(DiskConfig{File: disk(t, 1<<20), Slot: 8}))
	must(m.AddNet(NetConfig{Tap: tap, MAC: guestMAC, Slot: 7}))
	if m.AddDisk(DiskConfig{File: disk(t, 1<<20), Slot: 8}) == nil || m.AddDisk(DiskConfig{File: disk(t, 1<<20), Slot: 6}) == nil {
		t.Error("a slot is given twice, or one that the tables do not have")
	}
	if inSlot(m, 8) != none || inSlot(m, 7) != none {
		t.Error("the guest sees devices that are only ready")
	}
	release()
	before := state()
	if !m.SetDesired(8, Plugged) || !m.SetDesired(7, Plugged) || peek(m, inserted) != 1<<7|1<<8 || peek(m, inserted) != 0 ||
		peek(m, platform.PMBase+platform.GPE0Offset)&(1<<platform.GPESlots) == 0 {
		t.Error("the guest is not notified, or more than once")
	}
	after := state()
	if VisibleSlots(before) != 0 || VisibleSlots(after) != 1<<7|1<<8 {
		t.Errorf("the states show %#x and %#x", VisibleSlots(before), VisibleSlots(after))
	}

	if peek(m, inserted, [2]uint32{eject, 1 << 7}) != 1<<7 || !m.SetDesired(7, Plugged) {
		t.Error("a NIC that was ejected in the guest does not come back")
	}
	if !m.SetDesired(8, Ejected) || peek(m, asked) != 1<<8 || !m.SetDesired(8, Ejected) || peek(m, asked) != 0 {
		t.Error("the guest is not asked, or all the time")
	}
	m.Lock()
	m.plugs.asked[8] = m.plugs.asked[8].Add(-ejectRetryInterval)
	m.Unlock()
	if !m.SetDesired(8, Ejected) || peek(m, asked) != 1<<8 {
		t.Error("a guest that has refused is not asked again")
	}
	if peek(m, inserted, [2]uint32{eject, 1 << 8}) != 0 || m.SetDesired(8, Ejected) || m.Remove(8) != nil || m.Remove(8) == nil {
		t.Error("the disk does not go, or twice")
	}
	m.SetDesired(7, Ejected)
	if must(m.Reset(nil)); m.SetDesired(7, Ejected) || !m.Pluggable() {
		t.Error("the guest has the NIC after a reset")
	}
	must(m.Stop())

	// A version without slot support loads the first state.
	cfg.OnPause = nil
	old := cfg
	old.FirstSlot = 0
	if other := newMachine(t, old); platform.RestoreState(before, other.restoreOrder) != nil || other.Pluggable() {
		t.Error("a state without plugged devices has changed its form")
	}
	cfg.Disks = append(cfg.Disks, DiskConfig{File: disk(t, 1<<20), Slot: 8})
	other := newMachine(t, cfg)
	if must(other.LoadState(after)); inSlot(other, 8) != aDisk || inSlot(other, 7) != none || peek(other, inserted) != 1<<7 {
		t.Error("a machine that lacks the NIC does not run the guest without it, or does not notify it")
	}
	tap, _ = wire(t)
	must(other.AddNet(NetConfig{Tap: tap, MAC: guestMAC, Slot: 7}))
	if must(other.LoadState(after)); inSlot(other, 7) != aNIC {
		t.Error("the NIC is not there")
	}
	if must(other.LoadState(before)); inSlot(other, 8) != none || other.Pluggable() {
		t.Error("an earlier state has the disk, or it passes for pluggable though its tables are unknown")
	}
	if peek(other, inserted, [2]uint32{platform.PMBase + platform.GPE0Offset, 1 << (16 + platform.GPESlots)}); !other.Pluggable() {
		t.Error("a guest that listens is not pluggable")
	}
	if start(t, other); !other.SetDesired(8, Unchanged) {
		t.Error("a machine that goes on from before the plug does not get the disk that it is to have")
	}
}
