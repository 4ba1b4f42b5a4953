package domain

import (
	"path/filepath"
	"regexp"
	"slices"
)

// ForDisk returns a Domain for a VM of which only a disk image exists. Raw and qcow2 images of Linux are assumed to
// come from KVM.
func ForDisk(image string, uefi bool, nics int, o Options) *Domain {
	foreign := o.System == Windows || regexp.MustCompile(`(?i)\.(vmdk|vhdx?|vdi)\b`).MatchString(filepath.Base(image))
	d := &Domain{
		System: o.System, MemoryBytes: o.MemoryBytes, CPUs: 1, Firmware: uefi, LocalTime: o.System == Windows,
		Disks: []Disk{{Name: "0", Source: image, Boots: true, Foreign: foreign}}, Nets: slices.Repeat([]Net{{Foreign: foreign}}, nics),
	}
	d.noteSystemChanges()
	return d
}
