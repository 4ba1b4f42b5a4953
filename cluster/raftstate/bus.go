package raftstate

import (
	"cmp"
	"fmt"
	"slices"
)

// Bus is the kind of device by which a guest sees a disk or its drives. Empty is BusVirtio.
type Bus string

const (
	BusVirtio Bus = "virtio"
	BusNVMe   Bus = "nvme" // for disks
	BusSATA   Bus = "sata"
)

// CheckDisk says why a disk can't be on the bus.
func (b Bus) CheckDisk() error {
	if b != "" && b != BusVirtio && b != BusNVMe && b != BusSATA {
		return fmt.Errorf("bus = %q: a disk is on virtio, sata or nvme", string(b))
	}
	return nil
}

// HasEmulatedDevices reports a SATA disk or an e1000 NIC, which programs before level 5 would take for virtio devices.
func (s Spec) HasEmulatedDevices() bool {
	return slices.ContainsFunc(s.Disks, func(d DiskSpec) bool { return d.Bus == BusSATA }) ||
		slices.ContainsFunc(s.Nets, func(n NetSpec) bool { return n.Model == NICE1000 })
}

// Level is the cluster level that the values of the older fields need.
func (h Hardware) Level() int {
	if slices.Contains(h.DiskBuses, BusSATA) {
		return 5
	}
	return Spec{Disks: h.AddDisks}.Level()
}

// CheckDrives says why drives can't be on the bus.
func (b Bus) CheckDrives() error {
	if b != "" && b != BusVirtio && b != BusSATA {
		return fmt.Errorf("bus = %q: CD drives are on virtio or sata", string(b))
	}
	return nil
}

// short is the one of its two names that members before level 3 understand.
func (b Bus) short() Bus {
	if b == BusVirtio {
		return ""
	}
	return b
}

// setBuses puts disks on other buses, by their numbers. An empty one changes nothing.
func (s *Spec) setBuses(buses []Bus) (refused string) {
	if len(buses) > len(s.Disks) {
		return fmt.Sprintf("the guest has %d disks, and no disk %d", len(s.Disks), len(buses)-1)
	}
	for i, b := range buses {
		if b.CheckDisk() != nil { // in the released words, which are part of the state
			return fmt.Sprintf("disk %d: bus = %q: a disk is on virtio or nvme", i, string(b))
		}
		if d := &s.Disks[i]; b != "" && b.short() != d.Bus.short() {
			d.Bus = b.short()
		}
	}
	return ""
}

// hasBuses says that setBuses would change nothing.
func (s Spec) hasBuses(buses []Bus) bool {
	for i, b := range buses {
		if b != "" && (i >= len(s.Disks) || b.short() != s.Disks[i].Bus.short()) {
			return false
		}
	}
	return true
}

// otherBuses is what setBuses needs to make next of now.
func otherBuses(now, next []DiskSpec) (buses []Bus) {
	for i, d := range next {
		if d.Bus.short() != now[i].Bus.short() {
			buses = append(append(buses, make([]Bus, i-len(buses))...), cmp.Or(d.Bus, BusVirtio))
		}
	}
	return buses
}
