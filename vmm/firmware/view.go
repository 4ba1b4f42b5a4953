package firmware

// responseSize is the period with which the response repeats in modes other than modeArray.
const responseSize = 256

// response determines what reads of the variables return.
type response struct {
	mode   mode
	status byte // in modeStatus
}

// updateView makes the view of the variables match the mode. It changes the contents of the mapping instead of
// unmapping it, because removing a memory slot makes KVM drop all of the guest's page tables.
func (f *Flash) updateView() {
	a := response{mode: f.mode}
	if a.mode == modeStatus {
		a.status = f.status
	}
	if a == f.shown {
		return
	}
	f.shown = a
	view := f.view[:VarsSize]
	if a.mode == modeArray {
		copy(view, f.array)
		return
	}
	one := a.bytes()
	for n := copy(view, one[:]); n < len(view); n *= 2 {
		copy(view[n:], view[:n])
	}
}

func (a response) bytes() (b [responseSize]byte) {
	switch a.mode {
	case modeStatus:
		for i := range b {
			b[i] = a.status
		}
	case modeID:
		b[0], b[1] = idMaker, idDevice
	case modeQuery:
		copy(b[queryBase:], query)
	}
	return b
}

const queryBase = 0x10

// query is the response to the CFI query (JESD68, section 2): the device's command set and geometry.
var query = []byte{
	'Q', 'R', 'Y',
	0x01, 0x00, 0x31, 0x00, // command set 1 (Intel), its own table
	0x00, 0x00, 0x00, 0x00, // no other command set
	0x45, 0x55, 0x00, 0x00, // supply 4.5 to 5.5 V, none for programming
	0x07, 0x00, 0x0a, 0x00, // typical times, as exponents of 2: a byte 128 us, no buffer, a block 1 s, no chip erase
	0x04, 0x00, 0x04, 0x00, // maximum times: 16 times the typical ones
	22,         // 2^22 bytes
	0x00, 0x00, // x8
	0x00, 0x00, // no buffer
	0x01,                                    // one region of equal blocks
	0xff, 0x03, blockSize >> 8 & 0xff, 0x00, // 1,024 blocks, size in units of 256 bytes
	'P', 'R', 'I', '1', '0', // nothing beyond the basic commands
}
