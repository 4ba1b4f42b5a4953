package ahci

import (
	"math/bits"

	"github.com/pollux-ha/pollux/vmm/diskio"
)

// Commands and error bits of a disk (ACS-2).
const (
	ataDataSet       = 0x06
	ataRecalibrate   = 0x10
	ataReadLog       = 0x2f
	ataSeek          = 0x70
	ataSetGeometry   = 0x91
	ataSetMultiple   = 0xc6
	ataStandbyTimer  = 0xe2
	ataIdleTimer     = 0xe3
	ataFlushExtended = 0xea
	ataIdentify      = 0xec

	faultNotFound      = 0x10
	faultUncorrectable = 0x40

	maxMultiple = 16
	ultraDMA    = 0x40 // transfer modes, plus the mode's number
	multiword   = 0x20

	heads, trackSectors = 16, 63
)

// access describes a command that goes to the disk's file.
type access struct {
	op                         diskio.Op
	extended, pio, queued, fua bool
}

var accesses = map[uint8]access{
	0x20: {op: diskio.Read, pio: true},                             // READ SECTORS
	0x24: {op: diskio.Read, pio: true, extended: true},             // READ SECTORS EXT
	0xc4: {op: diskio.Read, pio: true},                             // READ MULTIPLE
	0x29: {op: diskio.Read, pio: true, extended: true},             // READ MULTIPLE EXT
	0xc8: {op: diskio.Read},                                        // READ DMA
	0x25: {op: diskio.Read, extended: true},                        // READ DMA EXT
	0x60: {op: diskio.Read, extended: true, queued: true},          // READ FPDMA QUEUED
	0x30: {op: diskio.Write, pio: true},                            // WRITE SECTORS
	0x34: {op: diskio.Write, pio: true, extended: true},            // WRITE SECTORS EXT
	0xc5: {op: diskio.Write, pio: true},                            // WRITE MULTIPLE
	0x39: {op: diskio.Write, pio: true, extended: true},            // WRITE MULTIPLE EXT
	0xce: {op: diskio.Write, pio: true, extended: true, fua: true}, // WRITE MULTIPLE FUA EXT
	0xca: {op: diskio.Write},                                       // WRITE DMA
	0x35: {op: diskio.Write, extended: true},                       // WRITE DMA EXT
	0x3d: {op: diskio.Write, extended: true, fua: true},            // WRITE DMA FUA EXT
	0x61: {op: diskio.Write, extended: true, queued: true},         // WRITE FPDMA QUEUED
	0x40: {op: diskio.None},                                        // READ VERIFY SECTORS
	0x42: {op: diskio.None, extended: true},                        // READ VERIFY SECTORS EXT

	ataDataSet: {op: diskio.Discard},
	ataFlush:   {op: diskio.Flush}, ataFlushExtended: {op: diskio.Flush},
	ataStandby: {op: diskio.Flush}, ataStandbyTimer: {op: diskio.Flush}, ataSleep: {op: diskio.Flush},
}

// executeDisk begins the current command.
func (p *port) executeDisk() {
	d, f := p.disk, &p.current.frame
	if d.sectors == 0 {
		d.sectors = d.fileSectors()
	}
	if a, ok := accesses[f[2]]; ok {
		p.beginAccess(a)
		return
	}
	switch count := f[12]; {
	case f[2] == ataIdentify:
		p.completePIO(d.identity())
	case f[2] == ataReadLog:
		p.readLog()
	case f[2] == ataSetFeatures:
		p.setFeature(f[3], count)
	case f[2] == ataSetMultiple && count <= maxMultiple && count&(count-1) == 0:
		d.multiple = count
		p.complete(statusReady, 0, 0, 0)
	case f[2] == ataCheckPower:
		p.complete(statusReady, 0, 0xff, 0)
	case f[2] == ataDiagnose:
		p.complete(statusReady, faultPassed, diskSignature&0xff, diskSignature>>8)
	case f[2] == ataIdle, f[2] == ataIdleTimer, f[2] == ataRecalibrate, f[2] == ataSeek,
		f[2] == ataSetGeometry && count == trackSectors && f[7]&0xf == heads-1:
		p.complete(statusReady, 0, 0, 0)
	default:
		p.abort()
	}
}

func (p *port) abort() { p.complete(statusReady|statusError, faultAborted, 0, 0) }

func (p *port) setFeature(feature, value uint8) {
	const cacheOn, transferMode, lookAheadOff, keepSettings, cacheOff, lookAheadOn, revertSettings = 0x02, 0x03, 0x55, 0x66, 0x82, 0xaa, 0xcc
	switch feature {
	case cacheOff:
		p.disk.writeThrough = true
		p.beginAccess(access{op: diskio.Flush})
		return
	case cacheOn:
		p.disk.writeThrough = false
	case transferMode:
		if value >= multiword {
			p.disk.transferMode = value
		}
	case lookAheadOff, lookAheadOn, keepSettings, revertSettings:
	default:
		p.abort()
		return
	}
	p.complete(statusReady, 0, 0, 0)
}

// readLog serves the directory, and the log from which a driver learns which queued command has failed.
func (p *port) readLog() {
	const directory, queuedError = 0x00, 0x10
	f, page := &p.current.frame, make([]byte, diskio.SectorBytes)
	switch firstPage := f[5]|f[9] == 0 && le.Uint16(f[12:]) == 1; {
	case firstPage && f[4] == directory:
		page[0], page[2*queuedError] = 1, 1
		p.completePIO(page)
	case firstPage && f[4] == queuedError:
		copy(page, p.disk.errorLog[:])
		p.completePIO(withChecksum(page))
	default:
		p.abort()
	}
}

// withChecksum sets the last byte so that all add up to zero.
func withChecksum(page []byte) []byte {
	last := len(page) - 1
	for _, b := range page[:last] {
		page[last] -= b
	}
	return page
}

// identity returns the response to IDENTIFY DEVICE. It does not promise zeros after TRIM, which does nothing on storage
// without holes.
func (d *disk) identity() []byte {
	cylinders := min(d.sectors/(heads*trackSectors), 16383)
	words := map[int]uint16{
		0: 0x0040, // not removable
		1: uint16(cylinders), 3: heads, 6: trackSectors, 54: uint16(cylinders), 55: heads, 56: trackSectors,
		47: 0x8000 | maxMultiple, 59: 0x0100 | uint16(d.multiple),
		49: 0x0b00, 50: 0x4000, 53: 0x0007, // DMA, LBA, IORDY; the words 54 to 70 and 88 are valid
		63: 0x0007, 64: 0x0003, 65: 120, 66: 120, 67: 120, 68: 120, 88: 0x003f, // transfer modes and cycle times
		75: slots - 1, 76: 0x0102, // queue depth; NCQ at 1.5 Gbit/s
		80: 0x01f0,             // ATA-4 to ATA8-ACS
		82: 0x0068, 85: 0x0068, // look-ahead, write cache, power management
		83: 0x7400, 86: 0x3400, // both flush commands, 48-bit addresses
		84: 0x4060, 87: 0x4060, // FUA, logs
		105: maxTrimBlocks, 169: 1, // TRIM
		106: 0x4000, 209: 0x4000, // sector sizes; sector 0 is aligned
		217: 1,      // it does not rotate
		255: 0x00a5, // a checksum follows
	}
	if d.writeThrough {
		words[85] &^= 0x0020
	}
	if selected := uint16(0x100) << (d.transferMode & 7); d.transferMode&ultraDMA != 0 {
		words[88] |= selected
	} else {
		words[63] |= selected
	}
	logical, physical := d.config.LogicalBlock, d.config.PhysicalBlock
	if physical > logical {
		words[106] |= 0x2000 | uint16(bits.TrailingZeros32(physical/logical))
	}
	if logical > diskio.SectorBytes {
		words[106], words[117] = words[106]|0x1000, uint16(logical/2)
	}
	b := identityPage(words, d.config.Serial, vendor)
	le.PutUint32(b[2*57:], uint32(cylinders*heads*trackSectors))
	le.PutUint32(b[2*60:], uint32(min(d.sectors, 1<<28-1)))
	le.PutUint64(b[2*100:], d.sectors)
	return withChecksum(b)
}
