package site

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// NextHardware returns the next change that gives a guest which has stayed here the hardware that it has at the other
// site. It is zero when they match. hasStorage reports whether this host has a storage.
func (m Mapping) NextHardware(here, there raftstate.Spec, hasStorage func(string) bool) (h raftstate.Hardware, err error) {
	if err := m.changeNICs(&h, here.Nets, there.WithoutHistory().Nets); err != nil {
		return h, err
	}
	if m.changeDisks(&h, here, there, hasStorage); !h.IsZero() {
		return h, nil // the rest may refer to the new devices
	}
	if here.MemoryBytes != there.MemoryBytes || here.CPUs != there.CPUs {
		h.MemoryBytes, h.CPUs = there.MemoryBytes, there.CPUs
	}
	if here.Trust != there.Trust {
		h.Trust = &there.Trust
	}
	if here.Screen != there.Screen {
		h.Screen = &there.Screen
	}
	if here.Firmware != there.Firmware {
		h.Firmware = there.Firmware
	}
	if there.BootDisk != nil && (here.BootDisk == nil || *here.BootDisk != *there.BootDisk) {
		h.BootDisk = there.BootDisk
	}
	if here.Clock != there.Clock {
		h.Clock = there.Clock
	}
	return h, nil
}

// changeDisks identifies disks by their serial numbers, like a restore.
func (m Mapping) changeDisks(h *raftstate.Hardware, here, there raftstate.Spec, hasStorage func(string) bool) {
	numbers, kept := map[string]int{}, map[int]bool{}
	for n := range here.Disks {
		numbers[here.DiskSerial(n)] = n
	}
	for k, d := range there.WithoutHistory().Disks {
		n, exists := numbers[there.DiskSerial(k)]
		if !exists {
			d.ID, d.Slot, d.Serial, d.Storage = 0, 0, there.DiskSerial(k), m.StorageFor(d.Storage, hasStorage)
			h.AddDisks = append(h.AddDisks, d)
			continue
		}
		if kept[n] = true; d.SizeBytes > here.Disks[n].SizeBytes {
			h.DiskBytes = setAt(h.DiskBytes, n, d.SizeBytes)
		}
		if bus := cmp.Or(d.Bus, raftstate.BusVirtio); bus != cmp.Or(here.Disks[n].Bus, raftstate.BusVirtio) {
			h.DiskBuses = setAt(h.DiskBuses, n, bus)
		}
	}
	for n := range here.Disks {
		if !kept[n] {
			h.DropDisks = append(h.DropDisks, n)
		}
	}
}

func setAt[T any](all []T, i int, value T) []T {
	all = append(all, make([]T, max(0, i+1-len(all)))...)
	all[i] = value
	return all
}

// changeNICs identifies NICs by their MAC addresses. An unmapped one stays on its network here, and a new one joins a NIC
// that shares its network there.
func (m Mapping) changeNICs(h *raftstate.Hardware, here, there []raftstate.NetSpec) error {
	find := func(all []raftstate.NetSpec, mac string) int {
		return slices.IndexFunc(all, func(o raftstate.NetSpec) bool { return o.MAC == mac })
	}
	for _, nic := range there {
		network := nic.Network()
		mapped, err := m.MapNIC(&nic)
		if err != nil {
			return err
		}
		if n := find(here, nic.MAC); n >= 0 {
			if mapped && nic.Network() != here[n].Network() {
				h.Cards = append(h.Cards, raftstate.NICConnectionChange{Card: n, Bridge: nic.Bridge, VLAN: &nic.VLAN, Untagged: nic.Untagged})
			}
			if model := cmp.Or(nic.Model, raftstate.NICVirtio); model != cmp.Or(here[n].Model, raftstate.NICVirtio) {
				h.NICs = append(h.NICs, raftstate.NICChange{Card: n, Model: model})
			}
			continue
		}
		for _, other := range there {
			if n := find(here, other.MAC); !mapped && n >= 0 && other.Network() == network {
				nic.Bridge, nic.VLAN, nic.Untagged, mapped = here[n].Bridge, here[n].VLAN, here[n].Untagged, true
			}
		}
		if !mapped {
			return fmt.Errorf("it has a new NIC on %s: map that bridge, or give the stopped guest a NIC with the MAC address %s", textfmt.Text(network), textfmt.Text(nic.MAC))
		}
		nic.Slot = 0
		h.AddCards = append(h.AddCards, nic)
	}
	for n, nic := range here {
		if find(there, nic.MAC) < 0 {
			h.DropCards = append(h.DropCards, n)
		}
	}
	return nil
}
