package raftstate

import "fmt"

// setPhysicalBlocks changes physical sector sizes. sizes is indexed by disk number, and 0 changes nothing.
func (s *Spec) setPhysicalBlocks(sizes []uint32) (refused string) {
	if len(sizes) > len(s.Disks) {
		return fmt.Sprintf("the guest has %d disks, and no disk %d", len(s.Disks), len(sizes)-1)
	}
	for i, size := range sizes {
		if _, physical := s.Disks[i].Blocks(); size != 0 && size != physical {
			s.Disks[i].PhysicalBlock = size
		}
	}
	return ""
}

func (s Spec) hasPhysicalBlocks(sizes []uint32) bool {
	next := s.Clone()
	return next.setPhysicalBlocks(sizes) == "" && diffPhysicalBlocks(s.Disks, next.Disks) == nil
}

// diffPhysicalBlocks returns the argument for setPhysicalBlocks that turns current into next.
func diffPhysicalBlocks(current, next []DiskSpec) (sizes []uint32) {
	for i, d := range next {
		if _, physical := current[i].Blocks(); d.PhysicalBlock != 0 && d.PhysicalBlock != physical {
			sizes = append(append(sizes, make([]uint32, i-len(sizes))...), d.PhysicalBlock)
		}
	}
	return sizes
}
