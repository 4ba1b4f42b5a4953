package firmware

import "fmt"

// BootOrder is the file that says in which order firmware tries the devices in these PCI slots. Among the boot entries for one device the guest's own
// order holds. slots is asked when the guest reads the file.
func BootOrder(slots func() []int, bios bool) File {
	var disk string
	if bios { // SeaBIOS finds a SATA disk only by its whole path, and other disks by the start of it
		disk = "/drive@0/disk@0"
	}
	return File{Name: "bootorder", Data: func() []byte {
		var b []byte
		for _, slot := range slots() {
			b = fmt.Appendf(b, "/pci@i0cf8/storage@%x%s\n", slot, disk) // a path of Open Firmware. OVMF takes an unknown name for all that is in the slot
		}
		return append(b[:max(0, len(b)-1)], 0)
	}}
}
