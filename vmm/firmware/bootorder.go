package firmware

import "fmt"

// BootOrder is the file that says in which order firmware tries the devices in these PCI slots. Among the boot entries for one device the guest's own
// order holds. slots is asked when the guest reads the file.
func BootOrder(slots func() []int) File {
	return File{Name: "bootorder", Data: func() []byte {
		var b []byte
		for _, slot := range slots() {
			b = fmt.Appendf(b, "/pci@i0cf8/storage@%x\n", slot) // a path of Open Firmware. OVMF takes an unknown name for all that is in the slot
		}
		return append(b[:max(0, len(b)-1)], 0)
	}}
}
