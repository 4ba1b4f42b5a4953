package raftstate

import (
	"cmp"
	"fmt"
)

// BootsFrom returns the number of the disk that the firmware tries first.
func (s Spec) BootsFrom() int {
	if s.BootDisk == nil {
		return 0
	}
	return *s.BootDisk
}

// SameBoot reports whether s and other have the same firmware and boot disk.
func (s Spec) SameBoot(other Spec) bool {
	return s.Firmware == other.Firmware && s.hasBootDisk(other.BootDisk) && other.hasBootDisk(s.BootDisk)
}

func (s Spec) hasBootDisk(n *int) bool { return n == nil || s.BootDisk != nil && *s.BootDisk == *n }

func (s Spec) checkBootDisk() error {
	if n := s.BootDisk; n != nil && (s.Firmware == "" || *n < 0 || *n >= len(s.Disks)) {
		return fmt.Errorf("boot_disk = %d: choose one of the %d disks, numbered from 0, of a guest with firmware", *n, len(s.Disks))
	}
	return nil
}

// setBoot changes the firmware and the boot disk. It cannot add firmware to a guest that has none, because the
// firmware's flash disk would renumber the other disks.
func (s *Spec) setBoot(firmware string, disk *int) (refused string) {
	if s.Firmware == "" && (firmware != "" || disk != nil) {
		return "the guest boots a kernel directly, so it has no firmware or boot disk to change"
	}
	s.Firmware, s.BootDisk = cmp.Or(firmware, s.Firmware), cmp.Or(disk, s.BootDisk)
	return ""
}
