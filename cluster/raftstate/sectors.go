package raftstate

import "fmt"

// setPhysicalBlocks changes physical sector sizes. sizes is indexed by disk number, and 0 changes nothing.
func (s *Spec) setPhysicalBlocks(sizes []uint32) (refused string) {
	if len(sizes) > len(s.Disks) {
		return fmt.Sprintf("the guest has %d disks, and no disk %d", len(s.Disks), len(sizes)-1)
	}
	for i, size := range sizes {
		if _, has := s.Disks[i].Blocks(); size != 0 && size != has {
			s.Disks[i].PhysicalBlock = size
		}
	}
	return ""
}

func (s Spec) hasPhysicalBlocks(sizes []uint32) bool {
	next := s.Clone()
	return next.setPhysicalBlocks(sizes) == "" && otherPhysicalBlocks(s.Disks, next.Disks) == nil
}

// diffPhysicalBlocks returns the argument for setPhysicalBlocks that turns current into next.
func otherPhysicalBlocks(now, next []DiskSpec) (sizes []uint32) {
	for i, d := range next {
		if _, has := now[i].Blocks(); d.PhysicalBlock != 0 && d.PhysicalBlock != has {
			sizes = append(append(sizes, make([]uint32, i-len(sizes))...), d.PhysicalBlock)
		}
	}
	return sizes
}
