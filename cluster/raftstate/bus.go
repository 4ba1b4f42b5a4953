package raftstate

import (
	"cmp"
	"fmt"
	"slices"
)

// Bus is the device type through which a guest sees a disk or its CD-ROM drives. Empty means BusVirtio.
type Bus string

const (
	BusVirtio Bus = "virtio"
	BusNVMe   Bus = "nvme" // disks only
	BusSATA   Bus = "sata"
)

// CheckDisk returns an error if b is not a valid bus for a disk.
func (b Bus) CheckDisk() error {
	if b != "" && b != BusVirtio && b != BusNVMe && b != BusSATA {
		return fmt.Errorf("bus = %q: a disk is on virtio, sata or nvme", string(b))
	}
	return nil
}

// HasEmulatedDevices reports whether the guest has a SATA disk or an e1000 NIC. Versions below level 5 would mistake
// these for virtio devices.
func (s Spec) HasEmulatedDevices() bool {
	return slices.ContainsFunc(s.Disks, func(d DiskSpec) bool { return d.Bus == BusSATA }) ||
		slices.ContainsFunc(s.Nets, func(n NetSpec) bool { return n.Model == NICE1000 })
}

// Level returns the cluster level required by new values in fields that older levels already had.
func (h Hardware) Level() int {
	if slices.Contains(h.DiskBuses, BusSATA) {
		return 5
	}
	return Spec{Disks: h.AddDisks}.Level()
}

// CheckDrives returns an error if b is not a valid bus for CD-ROM drives.
func (b Bus) CheckDrives() error {
	if b != "" && b != BusVirtio && b != BusSATA {
		return fmt.Errorf("bus = %q: CD drives are on virtio or sata", string(b))
	}
	return nil
}

// stored returns "" for BusVirtio, which is the only form of it that members below level 3 understand.
func (b Bus) stored() Bus {
	if b == BusVirtio {
		return ""
	}
	return b
}

// setBuses changes the disks' buses. buses is indexed by disk number, and an empty element changes nothing.
func (s *Spec) setBuses(buses []Bus) (refused string) {
	if len(buses) > len(s.Disks) {
		return fmt.Sprintf("the guest has %d disks, and no disk %d", len(s.Disks), len(buses)-1)
	}
	for i, b := range buses {
		if b.CheckDisk() != nil { // keep the released error text, which is replicated state
			return fmt.Sprintf("disk %d: bus = %q: a disk is on virtio or nvme", i, string(b))
		}
		if d := &s.Disks[i]; b != "" && b.stored() != d.Bus.stored() {
			d.Bus = b.stored()
		}
	}
	return ""
}

// hasBuses reports whether setBuses would change nothing.
func (s Spec) hasBuses(buses []Bus) bool {
	for i, b := range buses {
		if b != "" && (i >= len(s.Disks) || b.stored() != s.Disks[i].Bus.stored()) {
			return false
		}
	}
	return true
}

// diffBuses returns the argument for setBuses that turns current into next.
func diffBuses(current, next []DiskSpec) (buses []Bus) {
	for i, d := range next {
		if d.Bus.stored() != current[i].Bus.stored() {
			buses = append(append(buses, make([]Bus, i-len(buses))...), cmp.Or(d.Bus, BusVirtio))
		}
	}
	return buses
}
