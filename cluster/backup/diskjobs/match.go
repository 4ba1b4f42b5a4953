package diskjobs

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// savedDisk is a disk of a restore point, other than the firmware's.
type savedDisk struct {
	raftstate.DiskSpec // with the size of the saved data; otherwise zero if the point has no description
	id                 raftstate.DiskID
	number             int
	described          bool
}

func (d savedDisk) serial() string { return cmp.Or(d.Serial, d.id.Serial()) }

// savedDisks returns the point's disks in their order.
func (f Found) savedDisks() (all []savedDisk) {
	for name := range f.Disks {
		id, ok := raftstate.ParseDiskName(name)
		if !ok {
			continue
		}
		d := savedDisk{id: id, number: int(id)}
		if f.Description != nil {
			if n := slices.Index(f.Description.Spec.DiskIDs(), id); n >= 0 {
				d.DiskSpec, d.number, d.described = f.Description.Spec.Disks[n], n, true
			}
		}
		d.SizeBytes = f.Disks[name]
		all = append(all, d)
	}
	slices.SortFunc(all, func(a, b savedDisk) int { return cmp.Compare(a.id, b.id) })
	return all
}

// is reports whether the guest's disk n is the same disk. Before level 6 a new disk got the ID of a removed one, so a
// disk that was added after the guest's creation must match in more than its ID. A guest that was created by a restore
// has lost its disks' Since.
func (d savedDisk) is(s raftstate.Spec, n int) bool {
	now := s.Disks[n]
	if d.id != s.DiskID(n) || now.Slot == 0 || !d.described {
		return d.id == s.DiskID(n)
	}
	return d.Slot == now.Slot && d.serial() == s.DiskSerial(n) && (d.Since == now.Since || d.Since == 0 || now.Since == 0)
}

// match returns the saved disk for each disk number of a guest that has one, and the saved disks that have no place.
//
// A saved disk goes to the same disk. If that was removed, it takes a disk that the point does not have: one with its
// serial number, or else the next one if both have default serial numbers. So it never appears under a name that was
// chosen for another disk.
func (f Found) match(s raftstate.Spec) (sources map[int]savedDisk, left []savedDisk) {
	sources, left = map[int]savedDisk{}, f.savedDisks()
	for _, matches := range []func(d savedDisk, n int) bool{
		func(d savedDisk, n int) bool { return d.is(s, n) },
		func(d savedDisk, n int) bool { return d.serial() == s.DiskSerial(n) },
		func(d savedDisk, n int) bool {
			return d.serial() == d.id.Serial() && s.DiskSerial(n) == s.DiskID(n).Serial() && d.SizeBytes <= s.Disks[n].SizeBytes
		},
	} {
		left = slices.DeleteFunc(left, func(d savedDisk) bool {
			for n, now := range s.Disks {
				if _, taken := sources[n]; !taken && !now.ReadOnly && matches(d, n) {
					sources[n] = d
					return true
				}
			}
			return false
		})
	}
	return sources, left
}

// sourceName returns the name of the saved disk that goes to disk i of s.AllDisks, or "" if there is none.
func (f Found) sourceName(s raftstate.Spec, i int) string {
	n, own := s.DiskNumber(i)
	if !own {
		return disks.Name(s, i)
	}
	sources, _ := f.match(s)
	if d, found := sources[n]; found {
		return d.id.Name()
	}
	return ""
}

// fitsDisks is CheckFit for all disks but the firmware's.
func (f Found) fitsDisks(s raftstate.Spec) (notes []string, err error) {
	sources, left := f.match(s)
	if len(left) > 0 {
		d := left[0]
		return nil, fmt.Errorf("the guest had a writable %s with the serial number %s, which it no longer has: add a disk for it with `pollux guest set` and --add-disk %s, "+
			"or restore the disks as a new guest", d.id.Name(), textfmt.Text(d.serial()), textfmt.Shell(fmt.Sprintf("size=%d,serial=%s", d.SizeBytes, d.serial())))
	}
	for n, now := range s.Disks {
		d, found := sources[n]
		lost := fmt.Sprintf("disk %d (serial number %s) is not in the restore point: all of its data is lost", n, textfmt.Text(s.DiskSerial(n)))
		switch {
		case now.ReadOnly:
		case !found:
			notes = append(notes, lost+", and it will be empty")
		case d.SizeBytes > now.SizeBytes:
			return nil, fmt.Errorf("%s had %d bytes, and disk %d has %d now: make it larger with `pollux guest set`, or restore the disks as a new guest", d.id.Name(), d.SizeBytes, n, now.SizeBytes)
		case d.described && logicalBlockSize(d.DiskSpec) != logicalBlockSize(now):
			return nil, fmt.Errorf("disk %d had sectors of %d bytes, and has %d now: restore the disks as a new guest", n, logicalBlockSize(d.DiskSpec), logicalBlockSize(now))
		case !d.is(s, n):
			notes = append(notes, fmt.Sprintf("%s, and it gets the data of the removed %s (serial number %s)", lost, d.id.Name(), textfmt.Text(d.serial())))
		case d.SizeBytes < now.SizeBytes:
			notes = append(notes, fmt.Sprintf("disk %d has grown since, and keeps its size: its last %s will be empty", n, admission.Size(now.SizeBytes-d.SizeBytes)))
		}
	}
	return notes, nil
}
