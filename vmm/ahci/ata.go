package ahci

import "fmt"

// The device's registers and commands (ATA8-ACS).
const (
	statusError = 0x01
	statusData  = 0x08
	statusReady = 0x50 // includes "seek complete", which old drivers wait for
	statusBusy  = 0x80

	faultAborted = 0x04
	faultPassed  = 0x01 // after a reset: diagnostics passed

	ataReset          = 0x08
	ataDiagnose       = 0x90
	ataPacket         = 0xa0
	ataIdentifyPacket = 0xa1
	ataStandby        = 0xe0
	ataIdle           = 0xe1
	ataCheckPower     = 0xe5
	ataSleep          = 0xe6
	ataFlush          = 0xe7
	ataSetFeatures    = 0xef

	packetByDMA = 0x01 // in the features register
	packetDone  = 0x03 // in the count register: status phase, to the host
)

// The drives' identification strings.
const (
	vendor   = "Pollux"
	product  = "DVD-ROM"
	revision = "1"
)

// execute starts the current command, and completes it unless it reads the medium.
func (p *port) execute() {
	f := &p.current.frame
	if f[1]&frameIsCommand == 0 { // a software reset, in two frames (section 10.4.1)
		if p.end(statusBusy, 0); f[15]&controlReset == 0 {
			p.resetDrive()
		}
		return
	}
	if p.disk != nil {
		p.executeDisk()
		return
	}
	switch f[2] {
	case ataPacket:
		data, e, s := p.drive.execute(p.current.packet, p.medium.Size())
		if e.blocks > 0 {
			p.readBlocks(e)
			return
		}
		p.transfer(data)
		p.endPacket(s)
	case ataIdentifyPacket:
		p.completePIO(identity(p.number))
	case ataReset, ataDiagnose:
		p.drive.reset()
		p.complete(0, faultPassed, signature&0xff, signature>>8)
	case ataCheckPower:
		p.complete(statusReady, 0, 0xff, 0) // active
	case ataSetFeatures, ataStandby, ataIdle, ataSleep, ataFlush: // no-ops: there is no wire timing, motor or cache
		p.complete(statusReady, 0, 0, 0)
	default: // abort with the signature, from which a driver that sent IDENTIFY DEVICE learns that this is an ATAPI device
		p.complete(statusReady|statusError, faultAborted, signature&0xff, signature>>8)
	}
}

// endPacket completes a packet command.
func (p *port) endPacket(s sense) {
	if p.drive.sense = s; s != good {
		p.complete(statusReady|statusError, s.key<<4, packetDone, 0)
		return
	}
	if p.current.transferred > 0 && p.current.frame[3]&packetByDMA == 0 {
		p.postPIOSetup(statusBusy)
	}
	p.complete(statusReady, 0, packetDone, 0)
}

// resetDrive resets the drive and sends its signature, without an interrupt.
func (p *port) resetDrive() {
	p.drive.reset()
	p.status, p.fault = 0, faultPassed
	if p.disk != nil {
		p.status = statusReady
	}
	s := p.signature()
	p.post(receivedToHost, [frameSize]byte{0: frameToHost, 2: p.status, 3: faultPassed, 4: byte(s >> 8), 5: byte(s >> 16), 6: byte(s >> 24), 12: byte(s)})
}

// identity returns the response to IDENTIFY PACKET DEVICE.
func identity(number int) []byte {
	return identityPage(map[int]uint16{
		0:  0x85c0, // a CD drive with a removable medium and packets of 12 bytes
		49: 0x0b00, // DMA, logical addresses, IORDY
		50: 0x4000,
		53: 0x0006,                                                 // the words 64 to 70 and 88 are valid
		63: 0x0007, 64: 0x0003, 65: 120, 66: 120, 67: 120, 68: 120, // all parallel ATA modes, and their cycle times in ns
		76: 0x0002,                                                 // SATA at 1.5 Gbit/s
		80: 0x00f0,                                                 // ATA/ATAPI-4 to 7
		82: 0x0218, 83: 0x4000, 84: 0x4000, 85: 0x0218, 87: 0x4000, // DEVICE RESET, packets and power management, all enabled
		88: 0x203f, // Ultra DMA 0 to 5, with 5 selected
	}, fmt.Sprintf("cdrom%d", number), vendor+" "+product)
}

func identityPage(words map[int]uint16, serial, model string) []byte {
	b := make([]byte, 512)
	for word, v := range words {
		le.PutUint16(b[2*word:], v)
	}
	text := func(word, bytes int, s string) {
		for i, c := range []byte(fmt.Sprintf("%-*s", bytes, s)) {
			b[2*word+(i^1)] = c // the first of two characters is a word's high byte
		}
	}
	text(10, 20, serial)
	text(23, 8, revision)
	text(27, 40, model)
	return b
}
