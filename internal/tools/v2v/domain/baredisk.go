package domain

// ForDisk describes a machine of which only a disk image exists.
func ForDisk(image string, uefi bool, nics int, o Options) *Domain {
	d := &Domain{
		System: o.System, MemoryBytes: o.MemoryBytes, CPUs: 1, Firmware: uefi, LocalTime: o.System == Windows,
		Disks: []Disk{{Name: "0", Source: image, Boots: true}}, Nets: make([]Net, nics),
	}
	d.tellChanges()
	return d
}
