package vmm

import (
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/guests/ledger"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

// SATA disks and e1000 NICs take the slots that virtio's would, also those for hot plug, and are part of the machine's state.
func TestMachineWithSATAAndE1000(t *testing.T) {
	requireKVM(t)
	const virtioDisk, sata, intel = 0x1042, 0x2922, 0x10d3
	nic := func(slot int) NetConfig {
		return NetConfig{Tap: taptest.New(t, 1), MAC: []byte{2, 0, 0, 0, 0, byte(slot)}, E1000: true, Slot: slot}
	}
	states := make(chan []byte, 1)
	cfg := Config{MemoryBytes: 64 << 20, Kernel: ledger.Image(), FirstSlot: 28, BootDisk: new(1), Nets: []NetConfig{nic(0), nic(28), nic(29)},
		Disks: []DiskConfig{{File: disk(t, 16<<20)}, {File: disk(t, 1<<20), SATA: true}, {File: disk(t, 1<<20), SATA: true, Slot: 30}},
		OnPause: func(p *Pause) bool {
			state, _ := p.State() // LoadState fails without it
			states <- state
			return true
		}}
	m, other := newMachine(t, cfg), newMachine(t, cfg)
	if err := m.Boot(); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	m.RequestPause()
	if err := errors.Join(other.LoadState(<-states), m.Remove(30), m.Remove(29), m.Reset(nil), m.Stop()); err != nil {
		t.Fatal(err)
	}
	for slot, want := range map[uint32]uint32{1: intel, 2: virtioDisk, 3: sata, 28: intel, 29: intel, 30: sata} {
		if got := inSlot(other, slot); got != want {
			t.Errorf("slot %d has %#x", slot, got)
		}
	}
	if got := string(firmware.BootOrder(other.bootOrder, true).Data()); !strings.HasPrefix(got, "/pci@i0cf8/storage@3/drive@0/disk@0\n/pci@i0cf8/storage@2/") {
		t.Errorf("the BIOS is given %q", got)
	}
}
