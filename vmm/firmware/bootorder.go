package firmware

import "fmt"

// BootOrder returns the file that gives the order in which firmware tries the devices in these PCI slots. The guest's
// own order applies among the boot entries of one device. slots is called when the guest reads the file.
func BootOrder(slots func() []int, bios bool) File {
	var disk string
	if bios { // SeaBIOS matches a SATA disk only by its whole path, and other disks by a prefix
		disk = "/drive@0/disk@0"
	}
	return File{Name: "bootorder", Data: func() []byte {
		var b []byte
		for _, slot := range slots() {
			b = fmt.Appendf(b, "/pci@i0cf8/storage@%x%s\n", slot, disk) // an Open Firmware path; OVMF matches an unknown name to everything in the slot
		}
		return append(b[:max(0, len(b)-1)], 0)
	}}
}
