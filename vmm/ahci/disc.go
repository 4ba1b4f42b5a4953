package ahci

import "github.com/pollux-ha/pollux/storage/cdimage"

// disc is the number of blocks of a medium with one session and one data track, or 0 if the drive is empty.
type disc uint32

const (
	framesPerSecond = 75
	leadIn          = 2 * framesPerSecond
	// cdBlocks is the capacity of an 80-minute CD. A larger image is a DVD.
	cdBlocks = 80 * 60 * framesPerSecond

	profileCD  = 0x08
	profileDVD = 0x10
	dataTrack  = 0x14
	leadOut    = 0xaa
)

func (m disc) profile() uint16 {
	switch {
	case m == 0:
		return 0
	case m <= cdBlocks:
		return profileCD
	}
	return profileDVD
}

// execute handles the commands that need a medium, and rejects all others.
func (m disc) execute(c [12]byte) (data []byte, read extent, s sense) {
	first := be.Uint32(c[2:])
	switch c[0] {
	case opTestReady, opSeek:
	case opCapacity:
		data = be.AppendUint32(be.AppendUint32(nil, uint32(m)-1), cdimage.Block)
	case opRead10:
		read = extent{first, uint32(be.Uint16(c[7:]))}
	case opRead12:
		read = extent{first, be.Uint32(c[6:])}
	case opReadCD:
		const userData = 0x10 // an image holds no other part of a sector
		if read = (extent{first, be.Uint32(c[5:]) & 0xff_ffff}); c[9] != userData || c[10] != 0 {
			s = invalidField
		}
	case opContents:
		data, s = m.readTOC(c)
	case opDiscInfo:
		const complete, unrestricted = 0x0e, 0x20
		if data = withLength([]byte{2: complete, 3: 1, 4: 1, 5: 1, 6: 1, 7: unrestricted, 33: 0}); c[1]&7 != 0 {
			s = invalidField
		}
	case opStructure:
		data, s = m.structure(c)
	default:
		return nil, extent{}, invalidCommand
	}
	switch {
	case m == 0:
		s = noMedium
	case s == good && uint64(read.first)+uint64(read.blocks) > uint64(m):
		s = outOfRange
	}
	if s != good {
		return nil, extent{}, s
	}
	return data, read, good
}

// address encodes a block as an LBA, or as a time on a CD: minutes, seconds and frames.
func address(block uint32, asTime bool) []byte {
	if !asTime {
		return be.AppendUint32(nil, block)
	}
	frames := min(uint64(block)+leadIn, 256*60*framesPerSecond-1)
	return []byte{0, byte(frames / framesPerSecond / 60), byte(frames / framesPerSecond % 60), byte(frames % framesPerSecond)}
}

// readTOC handles READ TOC.
func (m disc) readTOC(c [12]byte) ([]byte, sense) {
	const tracks, sessions, raw = 0, 1, 2
	asTime, format, from := c[1]&2 != 0, c[2]&0xf, c[6]
	if format == tracks {
		format = c[9] >> 6 // the legacy position, which Windows and Linux still use
	}
	b := []byte{0, 0, 1, 1} // the first and the last track or session
	track := func(number byte, block uint32) {
		b = append(append(b, 0, dataTrack, number, 0), address(block, asTime)...)
	}
	switch {
	case format == tracks && from <= 1:
		track(1, 0)
		track(leadOut, uint32(m))
	case format == tracks && from == leadOut:
		track(leadOut, uint32(m))
	case format == sessions:
		track(1, 0)
	case format == raw:
		point := func(number byte, time []byte) { b = append(append(b, 1, dataTrack, 0, number, 0, 0, 0), time...) }
		point(0xa0, []byte{0, 1, 0, 0}) // the first track
		point(0xa1, []byte{0, 1, 0, 0}) // the last one
		point(0xa2, address(uint32(m), true))
		point(1, address(0, true))
	default:
		return nil, invalidField
	}
	return withLength(b), good
}

// structure handles READ DISC STRUCTURE. A DVD has one layer, and no protection or region.
func (m disc) structure(c [12]byte) ([]byte, sense) {
	const physical, copyright, firstSector = 0, 1, 0x30000
	switch {
	case m.profile() != profileDVD:
		return nil, wrongMedium
	case c[1]&0xf != 0 || c[6] != 0:
	case c[7] == physical:
		b := make([]byte, 4+cdimage.Block)
		b[4], b[5], b[6] = 1, 0x0f, 1 // DVD-ROM version 1, no maximum rate, embossed
		be.PutUint32(b[8:], firstSector)
		be.PutUint32(b[12:], uint32(min(firstSector+uint64(m)-1, 0xff_ffff)))
		return withLength(b), good
	case c[7] == copyright:
		return withLength(make([]byte, 8)), good
	}
	return nil, invalidField
}

// configuration handles GET CONFIGURATION, from which Windows learns what the drive can do with the medium.
func (m disc) configuration(c [12]byte) ([]byte, sense) {
	const all, current, one = 0, 1, 2
	which, from := c[1]&3, be.Uint16(c[2:])
	if which > one {
		return nil, invalidField
	}
	bit := func(is bool) byte {
		if is {
			return 1
		}
		return 0
	}
	const always = 3 // persistent and current
	cd, dvd := bit(m.profile() == profileCD), bit(m.profile() == profileDVD)
	b := be.AppendUint16(make([]byte, 6), m.profile())
	for _, f := range []struct {
		code  uint16
		flags byte
		data  []byte
	}{
		{0x00, always, []byte{0, profileDVD, dvd, 0, 0, profileCD, cd, 0}},
		{0x01, always, []byte{0, 0, 0, 2}},                        // core: the interface is ATAPI
		{0x02, always, []byte{0, 0, 0, 0}},                        // morphing: events are polled
		{0x03, always, []byte{0x29, 0, 0, 0}},                     // a tray that ejects and locks
		{0x10, cd | dvd, []byte{0, 0, 8, 0, 0, 1 + 15*dvd, 1, 0}}, // any block of 2,048 bytes can be read
		{0x1e, cd, []byte{0, 0, 0, 0}},                            // CDs
		{0x1f, dvd, nil},                                          // DVDs
	} {
		if f.code == from && which == one || f.code >= from && (which == all || which == current && f.flags&1 != 0) {
			b = append(append(be.AppendUint16(b, f.code), f.flags, byte(len(f.data))), f.data...)
		}
	}
	be.PutUint32(b, uint32(len(b)-4))
	return b, good
}
