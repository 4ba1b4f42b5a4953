package raftstate

import (
	"fmt"
	"slices"
)

// Hardware is a change to a guest's virtual hardware. Zero fields change nothing. Disk growth and changes in Cards take
// effect immediately, even while the guest runs. Disks and NICs are added and removed in Steps. All other changes are
// deferred until the guest stops.
type Hardware struct {
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	CPUs        int    `json:"cpus,omitempty"`
	// DiskBytes holds new disk sizes, indexed by disk number. A disk can only grow. Every process with a copy grows it
	// when it learns the new size. A new primary always knows the size, because that Raft entry precedes the one that
	// makes it primary.
	DiskBytes []uint64 `json:"disk_bytes,omitempty"`
	// DiskBuses holds new buses, indexed by disk number.
	DiskBuses []Bus `json:"disk_buses,omitempty"`
	// PhysicalBlocks holds new physical sector sizes, indexed by disk number.
	PhysicalBlocks []uint32 `json:"physical_blocks,omitempty" level:"5"`
	// Firmware and BootDisk replace the same fields of the Spec.
	Firmware string `json:"firmware,omitempty" level:"5"`
	BootDisk *int   `json:"boot_disk,omitempty" level:"5"`
	// NICs are new models and MAC addresses.
	NICs []NICChange `json:"nics,omitempty" level:"5"`
	// Cards changes the bridge, cable or VLAN of NICs.
	Cards []NICConnectionChange `json:"cards,omitempty"`
	// RemoveDisks and RemoveCards list device numbers. They must be the last devices, so that the others keep their
	// numbers and their names inside the guest.
	RemoveDisks []int `json:"remove_disks,omitempty"`
	RemoveCards []int `json:"remove_cards,omitempty"`
	// DropCards removes NICs at any position, after all other changes. It is deferred until the guest stops.
	DropCards []int `json:"drop_cards,omitempty" level:"5"`
	// DropDisks removes disks at any position, and makes the guest stop reusing disk IDs. The last disks are removed as
	// by RemoveDisks, and the others as by DropCards.
	DropDisks []int `json:"drop_disks,omitempty" level:"6"`
	// AddDisks and AddCards are appended to the remaining devices.
	AddDisks []DiskSpec `json:"add_disks,omitempty"`
	AddCards []NetSpec  `json:"add_cards,omitempty"`
	// Clock and Identity replace the same fields of the Spec.
	Clock    string    `json:"clock,omitempty"`
	Identity *Identity `json:"identity,omitempty"`
	// Trust replaces Spec.Trust. A TPM can't be removed.
	Trust *Trust `json:"trust,omitempty" level:"3"`
	// Screen replaces Spec.Screen.
	Screen *bool `json:"screen,omitempty"`
	// TakeBack discards all pending changes first.
	TakeBack bool `json:"take_back,omitempty"`
}

// NICConnectionChange changes a NIC's bridge, cable or VLAN.
type NICConnectionChange struct {
	Card   int    `json:"card"`
	Bridge string `json:"bridge,omitempty"` // the new bridge
	Cable  Cable  `json:"cable,omitempty"`
	// VLAN is the NIC's new VLAN; 0 removes it. In a request it can also be Trunk.
	VLAN *int `json:"vlan,omitempty" level:"4"`
	// Untagged replaces NetSpec.Untagged, but only if VLAN is set.
	Untagged bool `json:"untagged,omitempty" level:"6"`
}

// Cable is the state of a NIC's virtual cable.
type Cable string

const (
	Plugged Cable = "plugged"
	Pulled  Cable = "pulled"
)

// IsZero reports whether h changes nothing.
func (h Hardware) IsZero() bool {
	return h.MemoryBytes == 0 && h.CPUs == 0 && len(h.DiskBuses) == 0 && len(h.DiskBytes) == 0 && len(h.Cards) == 0 && len(h.RemoveDisks) == 0 && len(h.RemoveCards) == 0 &&
		len(h.DropCards) == 0 && len(h.AddDisks) == 0 && len(h.AddCards) == 0 && h.Clock == "" && h.Identity == nil && h.Trust == nil && h.Screen == nil && !h.TakeBack &&
		len(h.PhysicalBlocks) == 0 && h.Firmware == "" && h.BootDisk == nil && len(h.NICs) == 0 && len(h.DropDisks) == 0
}

// maxGrowths limits how many times a disk can be grown.
const maxGrowths = 64

// with returns the spec after applying h in term t, or why the change is rejected.
func (s Spec) with(h Hardware, t Term) (_ Spec, refused string) {
	old := s
	s = s.Clone() // callers may still share the old slices
	if h.MemoryBytes != 0 {
		s.MemoryBytes = h.MemoryBytes
	}
	if h.CPUs != 0 {
		s.CPUs = h.CPUs
	}
	if h.Clock != "" && h.Clock != s.Clock {
		s.Clock, s.ClockOffset = h.Clock, 0
	}
	if h.Screen != nil {
		s.Screen = *h.Screen
	}
	if h.Identity != nil {
		s.Identity = *h.Identity
	}
	for _, change := range []func() string{
		func() string { return s.setTrust(h.Trust) },
		func() string { return s.growDisks(h.DiskBytes) },
		func() string { return s.setBuses(h.DiskBuses) },
		func() string { return s.setPhysicalBlocks(h.PhysicalBlocks) },
		func() string { return s.setBoot(h.Firmware, h.BootDisk) },
		func() string { return s.changeNICs(h.NICs) },
		func() string { return s.changeNICConnections(h.Cards) },
		func() (why string) { s.Disks, why = withoutLast(s.Disks, h.RemoveDisks, "disk"); return why },
		func() (why string) { s.Nets, why = withoutLast(s.Nets, h.RemoveCards, "network card"); return why },
	} {
		if refused = change(); refused != "" {
			return old, refused
		}
	}
	for _, d := range h.AddDisks {
		d.Since, d.Grown, d.Shifted = t, nil, nil
		s.Disks = append(s.Disks, d)
	}
	s.Nets = append(s.Nets, h.AddCards...)
	if refused = s.dropNICs(h.DropCards); refused != "" {
		return old, refused
	}
	if refused = s.dropDisks(h.DropDisks, t); refused != "" {
		return old, refused
	}
	if s.Firmware != "" && s.NextDiskID != 0 {
		s.FirmwareShifted = shifted(s.FirmwareShifted, old.FirmwareIndex()-s.FirmwareIndex(), t)
	}
	if err := s.check(); err != nil {
		return old, err.Error()
	}
	return s, ""
}

// needsRestart reports whether h has a change that a process which is already waiting to run the guest can't pick up.
func (h Hardware) needsRestart(s Spec) bool {
	h.DiskBytes, h.Cards = nil, nil
	return h.ChangesDevices() || len(h.DropCards) > 0 || !s.reflects(h)
}

func (s *Spec) growDisks(sizes []uint64) (refused string) {
	if len(sizes) > len(s.Disks) {
		return fmt.Sprintf("the guest has %d disks, and no disk %d", len(s.Disks), len(sizes)-1)
	}
	for i, size := range sizes {
		d := &s.Disks[i]
		switch {
		case size == 0 || size == d.SizeBytes:
			continue
		case size < d.SizeBytes:
			return fmt.Sprintf("disk %d has %d bytes and can't get %d: what is at its end would be lost", i, d.SizeBytes, size)
		case d.ReadOnly:
			return fmt.Sprintf("disk %d is read-only: the file that it is made from decides on its size", i)
		case len(d.Grown) >= maxGrowths:
			return fmt.Sprintf("disk %d has grown %d times: move what it holds to a new one", i, maxGrowths)
		}
		d.Grown = append(slices.Clone(d.Grown), d.SizeBytes)
		d.SizeBytes = size
	}
	return ""
}

func (s *Spec) changeNICConnections(changes []NICConnectionChange) (refused string) {
	for _, c := range changes {
		if c.Card < 0 || c.Card >= len(s.Nets) {
			return fmt.Sprintf("the guest has %d network cards, and no card %d", len(s.Nets), c.Card)
		}
		n := &s.Nets[c.Card]
		if c.Bridge != "" {
			n.Bridge = c.Bridge
		}
		if c.VLAN != nil {
			if err := CheckVLAN(*c.VLAN); err != nil {
				return fmt.Sprintf("NIC %d: %v", c.Card, err)
			}
			n.VLAN, n.Untagged = *c.VLAN, c.Untagged
		}
		switch c.Cable {
		case Plugged, Pulled:
			n.Pulled = c.Cable == Pulled
		case "":
		default:
			return fmt.Sprintf("a cable can be %s or %s, and not %q", Plugged, Pulled, c.Cable)
		}
	}
	return ""
}

// withoutLast removes the devices with the given numbers, which must be the last ones.
func withoutLast[T any](all []T, numbers []int, what string) (left []T, refused string) {
	numbers = slices.Sorted(slices.Values(numbers))
	for _, n := range slices.Backward(numbers) {
		if last := len(all) - 1; n != last {
			return all, fmt.Sprintf("%s %d can't be removed: the last one is %d, and those behind it would get other numbers", what, n, last)
		}
		all = all[:len(all)-1]
	}
	return all, ""
}

func setHardware(a *Assignment, cmd Command) string {
	with, refused := a.With(cmd.Hardware)
	if refused == "" {
		*a = with
	}
	return refused
}

// reflects reports whether the spec already reflects the change h.
func (s Spec) reflects(h Hardware) bool {
	for i, size := range h.DiskBytes {
		if size != 0 && (i >= len(s.Disks) || s.Disks[i].SizeBytes != size) {
			return false
		}
	}
	for _, c := range h.Cards {
		if c.Card < 0 || c.Card >= len(s.Nets) || c.Bridge != "" && c.Bridge != s.Nets[c.Card].Bridge || c.Cable != "" && (c.Cable == Pulled) != s.Nets[c.Card].Pulled ||
			c.VLAN != nil && (*c.VLAN != s.Nets[c.Card].VLAN || c.Untagged != s.Nets[c.Card].Untagged) {
			return false
		}
	}
	return s.hasBuses(h.DiskBuses) && (h.MemoryBytes == 0 || h.MemoryBytes == s.MemoryBytes) && (h.CPUs == 0 || h.CPUs == s.CPUs) &&
		(h.Clock == "" || h.Clock == s.Clock) && (h.Identity == nil || *h.Identity == s.Identity) && (h.Trust == nil || *h.Trust == s.Trust) &&
		(h.Screen == nil || *h.Screen == s.Screen) && (h.Firmware == "" || h.Firmware == s.Firmware) && s.hasBootDisk(h.BootDisk) &&
		s.hasPhysicalBlocks(h.PhysicalBlocks) && s.hasNICs(h.NICs) &&
		endsWith(s.Disks, h.AddDisks, h.RemoveDisks, func(a, b DiskSpec) bool { return a.SizeBytes == b.SizeBytes && a.Serial == b.Serial }) &&
		endsWith(s.Nets, h.AddCards, h.RemoveCards, func(a, b NetSpec) bool { return a.MAC == b.MAC })
}

// endsWith reports whether all could be the result of removing the devices in removed and appending those in added.
func endsWith[T any](all, added []T, removed []int, same func(a, b T) bool) bool {
	from := len(all) - len(added)
	return from >= 0 && slices.EqualFunc(all[from:], added, same) && (len(removed) == 0 || from == slices.Min(removed))
}
