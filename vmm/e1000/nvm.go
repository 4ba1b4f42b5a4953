package e1000

const nvmStart, nvmDone = 1 << 0, 1 << 1

// readNVM executes a write to EERD, and returns the register's new value.
func (n *NIC) readNVM(v uint32) uint32 {
	address := v & 0xfffc
	if v&nvmStart == 0 {
		return address
	}
	word := uint16(0xffff)
	if words := nvm(n.permanent); int(address>>2) < len(words) {
		word = words[address>>2]
	}
	return uint32(word)<<16 | address | nvmDone
}

// nvm describes a board without manageability firmware, wake-up or a boot ROM.
func nvm(mac [6]byte) [64]uint16 {
	const checksum, sum = 0x3f, 0xbaba
	words := [64]uint16{
		le.Uint16(mac[0:]), le.Uint16(mac[2:]), le.Uint16(mac[4:]),
		0x04: 0xffff,                                 // default LEDs
		0x05: 0x2010,                                 // image version
		0x0a: 0x0003, 0x0c: vendorID, 0x0d: deviceID, // the PCI IDs are loaded from here
		0x2f: 0xffff, 0x37: 0xffff, // no vital product data or alternate address
		checksum: sum,
	}
	for _, w := range words[:checksum] {
		words[checksum] -= w
	}
	return words
}
