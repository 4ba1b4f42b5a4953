package raftstate

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func importedGuest(mode Mode) Assignment {
	return Assignment{Mode: mode, Desired: DesiredStopped, Spec: Spec{
		Hosts: []string{"a"}, Firmware: FirmwareBIOS, MemoryBytes: 64 << 20, CPUs: 4,
		Disks: []DiskSpec{{SizeBytes: 1 << 20}, {SizeBytes: 1 << 20, LogicalBlock: 4096}}, Nets: []NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan"}},
	}}
}

func TestAnImportsChoicesChangeAtTheNextStop(t *testing.T) {
	running, stopped := importedGuest(Solo), importedGuest(Stopped)
	for _, h := range []Hardware{
		{Firmware: FirmwareUEFI}, {BootDisk: new(1)}, {DiskBuses: []Bus{BusSATA}}, {PhysicalBlocks: []uint32{512}},
		{NICs: []NICChange{{Model: NICE1000}}}, {NICs: []NICChange{{MAC: "02:00:00:00:00:02"}}},
	} {
		cold := h.needsRestart(stopped.Spec)
		running, _ = running.With(h)
		if stopped, _ = stopped.With(h); !cold || h.IsZero() || !stopped.Spec.reflects(h) || !reflect.DeepEqual(running.Next(), stopped.Spec) {
			t.Fatalf("%+v gives %+v at once, and %+v later", h, stopped.Spec, running.Next())
		}
	}
	const want = "disk 0 on the bus sata; disk 0 with physical sectors of 512 bytes; NIC 0 of model e1000; NIC 0 with MAC address 02:00:00:00:00:02; firmware uefi; boot from disk 1"
	if waits(running) != want || !reflect.DeepEqual(running.Spec, importedGuest(Solo).Spec) {
		t.Errorf("%q waits for %+v", waits(running), running.Spec)
	}
	if err := stopped.Spec.Validate(); err != nil || stopped.Spec.Nets[0].QueuePairs(4) != 1 {
		t.Errorf("%v: %+v", err, stopped.Spec)
	}
	back, _ := running.With(Hardware{Firmware: FirmwareBIOS, DiskBuses: []Bus{BusVirtio}, PhysicalBlocks: []uint32{4096}, NICs: []NICChange{{Model: NICVirtio, MAC: "02:00:00:00:00:01"}}})
	if waits(back) != "boot from disk 1" {
		t.Errorf("after changing back, %q waits", waits(back))
	}
}

func TestImpossibleDeviceChanges(t *testing.T) {
	for want, h := range map[string]Hardware{
		"boot_disk = 2":             {BootDisk: new(2)},
		"boot_disk = -1":            {BootDisk: new(-1)},
		"boot_disk = 1":             {BootDisk: new(1), RemoveDisks: []int{1}},
		"disk 1: a BIOS boots only": {BootDisk: new(1)},
		`firmware = "efi"`:          {Firmware: "efi"},
		"physical_block = 512":      {PhysicalBlocks: []uint32{0, 512}},
		"no disk 2":                 {PhysicalBlocks: []uint32{2: 512}},
		"no NIC 1":                  {NICs: []NICChange{{Card: 1}}},
		"no NIC -1":                 {NICs: []NICChange{{Card: -1}}},
		"use virtio or e1000":       {NICs: []NICChange{{Model: "vmxnet3"}}},
		"at most 9000":              {AddCards: []NetSpec{{Model: NICE1000, MTU: 9001}}},
		"slot_number is only":       {AddCards: []NetSpec{{SlotNumber: 192}}},
	} {
		for _, mode := range []Mode{Solo, Stopped} {
			a, refused := importedGuest(mode).With(h)
			if got := fmt.Sprint(refused, a.Next().Validate()); !strings.Contains(got, want) {
				t.Errorf("%v, %+v: %s, want %q", mode, h, got, want)
			}
		}
	}
}

func TestSATADisksNeedLevel5(t *testing.T) {
	disks := []DiskSpec{{Bus: BusSATA}}
	got := []int{Spec{Disks: disks}.Level(), Hardware{AddDisks: disks}.Level(), Hardware{DiskBuses: []Bus{BusSATA}}.Level(), Spec{CDROM: CDROM{Bus: BusSATA}}.Level()}
	if !slices.Equal(got, []int{5, 5, 5, 1}) {
		t.Errorf("levels %v", got)
	}
}
