package vmm

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/guests/ledger"
)

// NVMe disks and SATA drives take the slots that virtio's would, serve replication, and are part of the machine's state.
func TestMachineWithNVMeAndSATA(t *testing.T) {
	requireKVM(t)
	const aDisk, nvme, ahci = 0x1042, 0x0010, 0x2922
	states := make(chan []byte, 1)
	cfg := Config{MemoryBytes: 64 << 20, Kernel: ledger.Image(), FirstSlot: 29, Drive: &DriveConfig{SATA: true},
		Disks: []DiskConfig{{File: disk(t, 16<<20)}, {File: disk(t, 1<<20), NVMe: true}, {File: disk(t, 1<<20), NVMe: true, Slot: 30}},
		OnPause: func(p *Pause) bool {
			state, err := p.State()
			if err != nil {
				t.Error(err)
			}
			states <- state
			return true
		}}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := cfg.Disks[1].File.WriteAt([]byte("there"), 4096)
	must(err)
	m := newMachine(t, cfg)
	must(m.Boot())
	start(t, m)
	must(m.Reset(nil))
	var read []byte
	done := make(chan error, 1)
	m.ReadDisk(1, 4096, 5, func(_, _ int64, data []byte) { read = data }, func(err error) { done <- err })
	if must(<-done); string(read) != "there" {
		t.Errorf("replication reads %q", read)
	}
	if m.SetMedium(1, nil) != nil || m.SetMedium(2, nil) == nil {
		t.Error("the machine does not have two drives")
	}
	m.RequestPause()
	state := <-states
	must(m.Remove(30))
	must(m.Stop())

	other := newMachine(t, cfg)
	must(other.LoadState(state))
	if got := []uint32{inSlot(other, 1), inSlot(other, 2), inSlot(other, 7), inSlot(other, 30)}; !slices.Equal(got, []uint32{aDisk, nvme, ahci, nvme}) {
		t.Errorf("the slots have %#x", got)
	}
	const order = "/pci@i0cf8/storage@1\n/pci@i0cf8/storage@2\n/pci@i0cf8/storage@1d\n/pci@i0cf8/storage@1e\n/pci@i0cf8/storage@7\x00"
	if got := string(firmware.BootOrder(other.bootOrder, false).Data()); got != order {
		t.Errorf("the firmware is given %q", got)
	}
	cfg.Drive = &DriveConfig{}
	if newMachine(t, cfg).LoadState(state) == nil {
		t.Error("a machine with a virtio drive takes the state")
	}
}
