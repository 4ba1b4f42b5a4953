package e1000

const (
	mdicWrite     = 1 << 26
	mdicRead      = 1 << 27
	mdicReady     = 1 << 28
	mdicInterrupt = 1 << 29
	mdicError     = 1 << 30
	phyAddress    = 1

	phyControl      = 0
	phyStatus       = 1
	phyCopperStatus = 17
	phyPage         = 22
	phyOEMBits      = 25
	phyWritable     = 1<<phyControl | 1<<4 | 1<<7 | 1<<9 | 1<<16 | 1<<18 | 1<<20 | 1<<phyPage | 1<<phyOEMBits | 1<<26 | 1<<29 | 1<<30

	phyLoopback = 1 << 14
)

// phyDefaults is page 0 of a PHY that has negotiated 1000BASE-T, full duplex.
var phyDefaults = [32]uint16{
	phyControl: 0x1140, phyStatus: 0x796d,
	2: 0x0141, 3: 0x0cb1, // identifier
	4: 0x0de1, 5: 0x41e1, 6: 0x0005, 7: 0x2001, // abilities of both ends; the partner has no flow control
	9: 0x0300, 10: 0x3c00, 15: 0x3000, // the same for 1000BASE-T
	16: 0x3360, phyCopperStatus: 0xac08,
}

// phyLinkBits read as 0 without a link, and phyRestartBits start auto-negotiation and clear themselves.
var (
	phyLinkBits    = [32]uint16{phyStatus: 0x0024, 5: 0xffff, 10: 0xffff, phyCopperStatus: 0x0c08}
	phyRestartBits = [32]uint16{phyControl: 0x8200, phyOEMBits: 0x0400}
)

// accessPHY executes a write to MDIC, and returns the register's new value.
func (n *NIC) accessPHY(v uint32) uint32 {
	v = v&^mdicError | mdicReady
	number, data := v>>16&0x1f, uint16(v)
	modelled := number < 16 || number == phyPage || n.phy[phyPage]&0xff == 0 // other pages have LEDs and cable tests
	switch {
	case v>>21&0x1f != phyAddress:
		v |= mdicError
	case v&mdicRead != 0:
		if v &^= 0xffff; modelled {
			v |= uint32(n.phy[number])
		}
		if !n.linkUp {
			v &^= uint32(phyLinkBits[number])
		}
	case v&mdicWrite != 0 && modelled && uint32(phyWritable)>>number&1 != 0:
		n.phy[number] = data &^ phyRestartBits[number]
		n.negotiated = n.negotiated || data&phyRestartBits[number] != 0
		n.raise(0)
	}
	if v&mdicInterrupt != 0 {
		n.raise(causeMDIO)
	}
	return v
}
