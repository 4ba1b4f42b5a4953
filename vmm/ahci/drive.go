package ahci

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/pollux-ha/pollux/storage/cdimage"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Packet commands.
const (
	opTestReady     = 0x00
	opRequestSense  = 0x03
	opInquiry       = 0x12
	opStartStop     = 0x1b
	opLock          = 0x1e
	opCapacity      = 0x25
	opRead10        = 0x28
	opSeek          = 0x2b
	opContents      = 0x43
	opConfiguration = 0x46
	opEvents        = 0x4a
	opDiscInfo      = 0x51
	opModeSense     = 0x5a
	opRead12        = 0xa8
	opStructure     = 0xad
	opSetSpeed      = 0xbb
	opMechanism     = 0xbd
	opReadCD        = 0xbe
)

// sense is the SCSI sense data of a failed command.
type sense struct{ key, code, qualifier uint8 }

var (
	good           = sense{}
	noMedium       = sense{2, 0x3a, 0}
	readError      = sense{3, 0x11, 0}
	invalidCommand = sense{5, 0x20, 0}
	outOfRange     = sense{5, 0x21, 0}
	invalidField   = sense{5, 0x24, 0}
	wrongMedium    = sense{5, 0x30, 2}
	notSaved       = sense{5, 0x39, 0}
	lockedIn       = sense{5, 0x53, 2}
	mediumChanged  = sense{6, 0x28, 0}
)

var be = binary.BigEndian

// extent is a range of blocks on the medium.
type extent struct{ first, blocks uint32 }

// drive is the state of a CD drive. It does no I/O.
type drive struct {
	known  diskio.MediumID // the medium that the guest was last notified of
	sense  sense           // of the last command
	locked bool            // prevents the guest from ejecting, but not an operator
	// A media change is signaled in two ways, because drivers differ: by a unit attention on the next command, and as a
	// polled event.
	attention, event bool
}

// insert records the medium in the drive.
func (d *drive) insert(id diskio.MediumID) {
	if id != d.known {
		d.known, d.attention, d.event = id, id != diskio.MediumID{}, true
	}
}

// reset keeps a media change that the guest has not seen yet.
func (d *drive) reset() { d.sense, d.locked = good, false }

// execute handles a packet, and returns data, blocks to read, or an error. size is the medium's, in bytes.
func (d *drive) execute(c [12]byte, size int64) (data []byte, read extent, s sense) {
	m := disc(min(size/cdimage.Block, math.MaxUint32))
	allocationLength := int(be.Uint16(c[7:])) // its position in most commands
	switch c[0] {
	case opRequestSense:
		data, allocationLength = []byte{0: 0x70, 2: d.sense.key, 7: 10, 12: d.sense.code, 13: d.sense.qualifier, 17: 0}, int(c[4])
	case opInquiry:
		data, s = inquiry(c)
		allocationLength = int(be.Uint16(c[3:]))
	case opEvents:
		data, s = d.events(c, m)
	case opConfiguration:
		data, s = m.configuration(c)
	default:
		if d.attention {
			d.attention = false
			return nil, read, mediumChanged
		}
		if data, read, s = d.executeAfterAttention(c, m); c[0] == opStructure || c[0] == opMechanism {
			allocationLength = int(be.Uint16(c[8:]))
		} else if c[0] == opCapacity {
			allocationLength = len(data)
		}
	}
	return data[:min(len(data), allocationLength)], read, s
}

// executeAfterAttention handles the commands that fail once after a media change.
func (d *drive) executeAfterAttention(c [12]byte, m disc) (data []byte, read extent, s sense) {
	switch c[0] {
	case opLock:
		d.locked = c[4]&1 != 0
	case opStartStop:
		s = d.startStop(c, m)
	case opModeSense:
		data, s = d.modes(c, m)
	case opMechanism:
		data = []byte{7: 0}
	case opSetSpeed:
	default:
		return m.execute(c)
	}
	return data, read, s
}

// startStop reinserts a medium that the guest ejects at once, because the operator's setting determines what is in a
// drive.
func (d *drive) startStop(c [12]byte, m disc) sense {
	const eject = 2 // with no power condition
	switch {
	case c[4]&0xf3 != eject:
	case d.locked:
		return lockedIn
	case m != 0:
		d.attention, d.event = true, true
	}
	return good
}

func inquiry(c [12]byte) ([]byte, sense) {
	const cdDrive, removable = 5, 0x80
	switch vital := c[1]&1 != 0; {
	case c[2] != 0:
		return nil, invalidField
	case vital: // the list of supported pages contains only itself
		return []byte{cdDrive, 0, 0, 1, 0}, good
	}
	return fmt.Appendf([]byte{cdDrive, removable, 0, 0x22, 31, 0, 0, 0}, "%-8s%-16s%-4s", vendor, product, revision), good
}

// events handles GET EVENT STATUS NOTIFICATION, which Windows and Linux poll every few seconds.
func (d *drive) events(c [12]byte, m disc) ([]byte, sense) {
	const (
		polled, mediaClass, noEvent = 1, 4, 0x80
		inserted, removed, present  = 2, 3, 2
	)
	if c[1]&polled == 0 {
		return nil, invalidField
	}
	if c[4]&(1<<mediaClass) == 0 {
		return []byte{0, 2, noEvent, 1 << mediaClass}, good
	}
	b := []byte{0, 6, mediaClass, 1 << mediaClass, 0, 0, 0, 0}
	event := byte(removed)
	if m != 0 {
		event, b[5] = inserted, present
	}
	if d.event && be.Uint16(c[7:]) > 4 { // otherwise the event would be truncated and lost
		b[4], d.event = event, false
	}
	return b, good
}

// modes handles MODE SENSE. No parameter is changeable.
func (d *drive) modes(c [12]byte, m disc) ([]byte, sense) {
	const (
		recoveryPage, abilitiesPage, allPages = 0x01, 0x2a, 0x3f
		changeable, saved                     = 1, 3
	)
	recovery := []byte{recoveryPage, 10, 0, 5, 11: 0}
	// It reads CDs and DVDs, and has a tray that locks and ejects.
	abilities := []byte{abilitiesPage, 20, 0x0b, 0, 0, 0, 0x29, 21: 0}
	if d.locked {
		abilities[6] |= 2
	}
	switch c[2] >> 6 {
	case saved:
		return nil, notSaved
	case changeable:
		clear(recovery[2:])
		clear(abilities[2:])
	}
	b := []byte{2: 0x70, 7: 0} // the tray is closed, and empty
	if m != 0 {
		b[2] = 1 // a disc with data
	}
	switch c[2] & allPages {
	case recoveryPage:
		b = append(b, recovery...)
	case abilitiesPage:
		b = append(b, abilities...)
	case allPages:
		b = append(append(b, recovery...), abilities...)
	default:
		return nil, invalidField
	}
	return withLength(b), good
}

// withLength sets the first two bytes to the number of bytes that follow.
func withLength(b []byte) []byte {
	be.PutUint16(b, uint16(len(b)-2))
	return b
}

func (d *drive) save(b []byte) []byte {
	b = append(append(b, d.known[:]...), d.sense.key, d.sense.code, d.sense.qualifier)
	return codec.AppendBool(codec.AppendBool(codec.AppendBool(b, d.locked), d.attention), d.event)
}

func (d *drive) load(r *codec.Reader) {
	r.ReadInto(d.known[:])
	d.sense = sense{r.U8(), r.U8(), r.U8()}
	d.locked, d.attention, d.event = r.Bool(), r.Bool(), r.Bool()
}
