package raftstate

import (
	"fmt"
	"slices"
)

// Hardware is what a guest's machine is to have from now on. What is zero stays as it is. Larger disks and changes of network cards hold at once, also
// for a guest that runs. Disks and cards that come or go are Steps. Everything else waits until it has stopped.
type Hardware struct {
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	CPUs        int    `json:"cpus,omitempty"`
	// DiskBytes are the new sizes of disks, by their numbers. A disk can only grow.
	// Every process that has a copy makes it larger when it learns of the new size. A new primary has learned of it by then, because Raft's entry
	// with the size comes before the one that names the primary.
	DiskBytes []uint64 `json:"disk_bytes,omitempty"`
	// DiskBuses are the new buses of disks, by their numbers.
	DiskBuses []Bus `json:"disk_buses,omitempty"`
	// PhysicalBlocks are the new physical sector sizes of disks, by their numbers.
	PhysicalBlocks []uint32 `json:"physical_blocks,omitempty" level:"5"`
	// Firmware and BootDisk are the Spec's.
	Firmware string `json:"firmware,omitempty" level:"5"`
	BootDisk *int   `json:"boot_disk,omitempty" level:"5"`
	// NICs are new models and MAC addresses.
	NICs []NICChange `json:"nics,omitempty" level:"5"`
	// Cards are changes of network cards.
	Cards []CardChange `json:"cards,omitempty"`
	// RemoveDisks and RemoveCards are numbers, and have to be the last ones: the others keep theirs, and their names within the guest.
	RemoveDisks []int `json:"remove_disks,omitempty"`
	RemoveCards []int `json:"remove_cards,omitempty"`
	// DropCards removes any NICs, after all other changes. It waits for a stop.
	DropCards []int `json:"drop_cards,omitempty" level:"5"`
	// DropDisks removes any disks, and makes the guest stop reusing disk IDs. The last ones are removed as by RemoveDisks, and the
	// others as by DropCards.
	DropDisks []int `json:"drop_disks,omitempty" level:"6"`
	// AddDisks and AddCards come behind those that remain.
	AddDisks []DiskSpec `json:"add_disks,omitempty"`
	AddCards []NetSpec  `json:"add_cards,omitempty"`
	// Clock and Identity are the Spec's.
	Clock    string    `json:"clock,omitempty"`
	Identity *Identity `json:"identity,omitempty"`
	// Trust is the Spec's. A TPM stays.
	Trust *Trust `json:"trust,omitempty" level:"3"`
	// Screen is the Spec's.
	Screen *bool `json:"screen,omitempty"`
	// TakeBack first forgets all that waits.
	TakeBack bool `json:"take_back,omitempty"`
}

// CardChange is what becomes of a network card.
type CardChange struct {
	Card   int    `json:"card"`
	Bridge string `json:"bridge,omitempty"` // to which it moves
	Cable  Cable  `json:"cable,omitempty"`
	// VLAN is the card's new VLAN; 0 removes it. In a request it can also be Trunk.
	VLAN *int `json:"vlan,omitempty" level:"4"`
	// Untagged is the NetSpec's, and applies only together with VLAN.
	Untagged bool `json:"untagged,omitempty" level:"6"`
}

// Cable says whether a network card has one.
type Cable string

const (
	Plugged Cable = "plugged"
	Pulled  Cable = "pulled"
)

// IsZero says that nothing is to change.
func (h Hardware) IsZero() bool {
	return h.MemoryBytes == 0 && h.CPUs == 0 && len(h.DiskBuses) == 0 && len(h.DiskBytes) == 0 && len(h.Cards) == 0 && len(h.RemoveDisks) == 0 && len(h.RemoveCards) == 0 &&
		len(h.DropCards) == 0 && len(h.AddDisks) == 0 && len(h.AddCards) == 0 && h.Clock == "" && h.Identity == nil && h.Trust == nil && h.Screen == nil && !h.TakeBack &&
		len(h.PhysicalBlocks) == 0 && h.Firmware == "" && h.BootDisk == nil && len(h.NICs) == 0 && len(h.DropDisks) == 0
}

// maxGrowths is how often a disk can be made larger.
const maxGrowths = 64

// with returns the spec of a guest that gets other hardware in a term, or says why it can't have that.
func (s Spec) with(h Hardware, t Term) (_ Spec, refused string) {
	was := s
	s = s.Clone() // copies that were handed out must not change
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
		func() string { return s.changeCards(h.Cards) },
		func() (why string) { s.Disks, why = withoutLast(s.Disks, h.RemoveDisks, "disk"); return why },
		func() (why string) { s.Nets, why = withoutLast(s.Nets, h.RemoveCards, "network card"); return why },
	} {
		if refused = change(); refused != "" {
			return was, refused
		}
	}
	for _, d := range h.AddDisks {
		d.Since, d.Grown, d.Shifted = t, nil, nil
		s.Disks = append(s.Disks, d)
	}
	s.Nets = append(s.Nets, h.AddCards...)
	if refused = s.dropCards(h.DropCards); refused != "" {
		return was, refused
	}
	if refused = s.dropDisks(h.DropDisks, t); refused != "" {
		return was, refused
	}
	if s.Firmware != "" && s.NextDiskID != 0 {
		s.FirmwareShifted = shifted(s.FirmwareShifted, was.FirmwareIndex()-s.FirmwareIndex(), t)
	}
	if err := s.check(); err != nil {
		return was, err.Error()
	}
	return s, ""
}

// cold says that it has something that a process can't get before it runs the guest.
func (h Hardware) cold(s Spec) bool {
	h.DiskBytes, h.Cards = nil, nil
	return h.Devices() || len(h.DropCards) > 0 || !s.has(h)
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

func (s *Spec) changeCards(changes []CardChange) (refused string) {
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

// withoutLast removes devices by their numbers.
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

// setHardware gives a guest other hardware.
func setHardware(a *Assignment, cmd Command) string {
	with, refused := a.With(cmd.Hardware)
	if refused == "" {
		*a = with
	}
	return refused
}

// has says whether the spec is what a change of hardware has made of it.
func (s Spec) has(h Hardware) bool {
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

// endsWith says whether devices are what is left after some were removed and others added.
func endsWith[T any](all, added []T, removed []int, same func(a, b T) bool) bool {
	from := len(all) - len(added)
	return from >= 0 && slices.EqualFunc(all[from:], added, same) && (len(removed) == 0 || from == slices.Min(removed))
}
