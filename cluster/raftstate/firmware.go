package raftstate

import "slices"

// FirmwareBytes is the size of the disk that holds a guest's firmware and its variables: the flash memory of
// OVMF's build with 4 MiB.
const FirmwareBytes = 4 << 20

// AllDisks are the disks that are mirrored: Disks, and the firmware's where the guest has some. That comes behind the disks with which the guest
// was created. So a disk that is plugged in changes no other one's index, by which checkpoints and journals name them.
func (s Spec) AllDisks() []DiskSpec {
	if s.Firmware == "" {
		return s.Disks
	}
	return slices.Insert(slices.Clone(s.Disks), s.FirmwareIndex(), s.firmwareDisk())
}

// FirmwareIndex is that of the firmware's disk in AllDisks.
func (s Spec) FirmwareIndex() int {
	if i := slices.IndexFunc(s.Disks, func(d DiskSpec) bool { return d.Slot != 0 }); i >= 0 {
		return i
	}
	return len(s.Disks)
}

// DiskNumber is the number in Disks of disk i of AllDisks; false: it is the firmware's.
func (s Spec) DiskNumber(i int) (n int, own bool) {
	if s.Firmware == "" || i < s.FirmwareIndex() {
		return i, true
	}
	return i - 1, i != s.FirmwareIndex()
}

// DiskIndex is the index in AllDisks of disk n of Disks, or of the one that is added next.
func (s Spec) DiskIndex(n int) int {
	if s.Firmware == "" || n < s.FirmwareIndex() {
		return n
	}
	return n + 1
}

// NeedsScreen reports that a guest that is new gets a screen unless somebody says otherwise: Windows can't be installed or repaired without,
// and boot loaders for a BIOS take one for granted.
func (s Spec) NeedsScreen() bool {
	return s.CPU.HyperV && s.Firmware != "" || s.Firmware == FirmwareBIOS
}
