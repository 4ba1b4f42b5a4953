package raftstate

import "slices"

// FirmwareBytes is the size of the disk that holds a guest's firmware and its variables. It is the flash size of OVMF's
// 4 MiB build.
const FirmwareBytes = 4 << 20

// AllDisks returns the replicated disks: Disks, plus the firmware's disk if the guest has firmware. The firmware's disk
// follows the disks that the guest was created with, so hot-plugging a disk changes no other disk's index. Checkpoints
// and journals refer to disks by that index.
func (s Spec) AllDisks() []DiskSpec {
	if s.Firmware == "" {
		return s.Disks
	}
	return slices.Insert(slices.Clone(s.Disks), s.FirmwareIndex(), s.firmwareDisk())
}

// FirmwareIndex returns the index of the firmware's disk in AllDisks.
func (s Spec) FirmwareIndex() int {
	if i := slices.IndexFunc(s.Disks, func(d DiskSpec) bool { return d.Slot != 0 }); i >= 0 {
		return i
	}
	return len(s.Disks)
}

// DiskNumber converts an index in AllDisks to a number in Disks. isDataDisk is false for the firmware's disk.
func (s Spec) DiskNumber(i int) (n int, isDataDisk bool) {
	if s.Firmware == "" || i < s.FirmwareIndex() {
		return i, true
	}
	return i - 1, i != s.FirmwareIndex()
}

// DiskIndex converts a number in Disks to an index in AllDisks. n may also be the number of the next disk to be added.
func (s Spec) DiskIndex(n int) int {
	if s.Firmware == "" || n < s.FirmwareIndex() {
		return n
	}
	return n + 1
}

// NeedsScreen reports whether a new guest gets a screen by default. Windows can't be installed or repaired without one,
// and BIOS boot loaders assume one.
func (s Spec) NeedsScreen() bool {
	return s.CPU.HyperV && s.Firmware != "" || s.Firmware == FirmwareBIOS
}
