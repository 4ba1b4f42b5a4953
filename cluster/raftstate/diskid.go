package raftstate

import (
	"cmp"
	"fmt"
	"slices"
)

// A disk has a number, which is its position in Spec.Disks, and an ID, which names its file, its backups and its
// default serial number. Both are equal until a disk is removed. Removals before level 6 leave no trace, so their IDs
// may be used once more.

// DiskID identifies a disk within its guest. IDs rise with the disks' numbers.
type DiskID int

// Name is the disk's name in files and backups, such as disk0.
func (id DiskID) Name() string { return fmt.Sprintf("disk%d", id) }

// ParseDiskName is the inverse of DiskID.Name.
func ParseDiskName(name string) (id DiskID, ok bool) {
	_, err := fmt.Sscanf(name, "disk%d", &id)
	return id, err == nil && id >= 0 && id.Name() == name
}

// Serial is the disk's default serial number.
func (id DiskID) Serial() string { return fmt.Sprintf("pollux-%d", id) }

// IDAt returns the ID of a disk that has this number.
func (d DiskSpec) IDAt(number int) DiskID { return cmp.Or(d.ID, DiskID(number)) }

// DiskID returns the ID of the disk with this number.
func (s Spec) DiskID(number int) DiskID { return s.Disks[number].IDAt(number) }

// DiskIDs returns the IDs of Disks.
func (s Spec) DiskIDs() (ids []DiskID) {
	for n := range s.Disks {
		ids = append(ids, s.DiskID(n))
	}
	return ids
}

// DiskSerial returns the serial number that the guest reads from the disk with this number.
func (s Spec) DiskSerial(number int) string {
	return cmp.Or(s.Disks[number].Serial, s.DiskID(number).Serial())
}

// WithoutHistory returns the spec for a new guest, without what only describes existing copies of its devices.
func (s Spec) WithoutHistory() Spec {
	s = s.Clone()
	s.FirmwareShifted = nil
	for i := range s.Disks {
		d := &s.Disks[i]
		d.Grown, d.Since, d.Plug, d.Shifted = nil, 0, 0, nil
	}
	for i := range s.Nets {
		s.Nets[i].Plug = 0
	}
	return s
}

// WithoutDiskIDs returns the spec with every disk's number as its ID.
func (s Spec) WithoutDiskIDs() Spec {
	s = s.Clone()
	s.NextDiskID = 0
	for i := range s.Disks {
		s.Disks[i].ID = 0
	}
	return s
}

func (s Spec) checkDiskIDs() error {
	last := DiskID(-1)
	for n, id := range s.DiskIDs() {
		if id <= last || s.Disks[n].ID != 0 && id >= s.NextDiskID {
			return fmt.Errorf("disk %d: id = %d: omit it, because the cluster assigns disk IDs", n, id)
		}
		last = id
	}
	if s.NextDiskID != 0 && s.NextDiskID <= max(last, 0) {
		return fmt.Errorf("next_disk_id = %d: omit it, because the cluster assigns disk IDs", s.NextDiskID)
	}
	return nil
}

// pin stores an ID that may differ from the disk's number. It also stores the default serial number, which the VMM
// would otherwise derive from the number.
func (d *DiskSpec) pin(id DiskID) { d.ID, d.Serial = id, cmp.Or(d.Serial, id.Serial()) }

// assignID gives an ID to a new disk that will have this number.
func (s *Spec) assignID(d *DiskSpec, number int) {
	if d.ID = 0; s.NextDiskID == 0 {
		return
	}
	if s.NextDiskID != DiskID(number) {
		d.pin(s.NextDiskID)
	}
	s.NextDiskID++
}

// splitDrops moves the guest's last disks from h.DropDisks to RemoveDisks, which can be hot-unplugged. From then on the
// guest never reuses a disk ID.
func (a *Assignment) splitDrops(h Hardware) (_ Hardware, refused string) {
	if len(h.DropDisks) == 0 {
		return h, ""
	}
	count, numbers := len(a.Numbered().Disks), sortedSet(slices.Concat(h.RemoveDisks, h.DropDisks))
	for _, n := range numbers {
		if n < 0 || n >= count {
			return h, fmt.Sprintf("the guest has no disk %d: it has %d, numbered from 0", n, count)
		}
	}
	a.Spec.NextDiskID = cmp.Or(a.Spec.NextDiskID, DiskID(max(count, len(a.Spec.Disks))))
	h.RemoveDisks, h.DropDisks = splitLast(numbers, nil, count)
	return h, ""
}

// dropDisks removes disks at any position, in term t. The other disks keep their IDs and serial numbers, and BootDisk
// is adjusted to refer to the same disk.
func (s *Spec) dropDisks(numbers []int, t Term) (refused string) {
	for _, n := range slices.Backward(sortedSet(numbers)) {
		switch {
		case n < 0 || n >= len(s.Disks):
			return fmt.Sprintf("the guest has no disk %d", n)
		case s.hasBootDisk(&n):
			return fmt.Sprintf("disk %d is the boot disk: choose another boot disk to remove it", n)
		case s.BootsFrom() > n:
			s.BootDisk = new(*s.BootDisk - 1)
		}
		for i := n + 1; i < len(s.Disks); i++ {
			d := &s.Disks[i]
			d.pin(s.DiskID(i))
			d.Shifted = shifted(d.Shifted, 1, t)
		}
		s.Disks = nilIfEmpty(slices.Delete(s.Disks, n, n+1))
	}
	return ""
}

// shifted returns a DiskSpec.Shifted after more removals in term t. It does not modify terms, which copies of a spec
// share.
func shifted(terms []Term, removals int, t Term) []Term {
	return nilIfEmpty(slices.Concat(terms, slices.Repeat([]Term{t}, max(removals, 0))))
}

// hasOnlyNewDisks reports whether a guest that is stopped in term t has never run with any of its writable disks.
func (s Spec) hasOnlyNewDisks(t Term) bool {
	old := func(d DiskSpec) bool { return !d.ReadOnly && d.Since != t }
	return s.NextDiskID != 0 && s.HasWritableDisk() && !slices.ContainsFunc(s.AllDisks(), old)
}
