package nvme

import (
	"crypto/sha256"
	"fmt"
	"math/bits"
)

// What Identify and Get Log Page can be asked for (sections 5.15 and 5.14).
const (
	identifyNamespace  = 0
	identifyController = 1
	identifyList       = 2
	identifyNames      = 3

	logErrors     = 1
	logHealth     = 2
	logFirmware   = 3
	logNamespaces = 4
	keepEvent     = 1 << 15 // in dword 10

	model    = "Pollux"
	revision = "1"

	// Temperatures in K. Programs that watch disks complain of one that is colder than any room.
	temperature = 300
	tooWarm     = 343
	tooHot      = 373
)

func (c *Controller) identify(cmd *command) status {
	var data []byte
	switch what, n := uint8(cmd.dword(10)), cmd.namespace(); {
	case what == identifyController:
		data = c.aboutController()
	case what == identifyList && n == 0: // those behind n
		data = le.AppendUint32(nil, theNamespace)
	case what == identifyList && n < allNamespaces-1:
	case what > identifyNames:
		return invalidField
	case what == identifyNamespace && (n == theNamespace || n == allNamespaces):
		data = c.aboutNamespace()
	case what == identifyNames && n == theNamespace:
		const isUUID = 3
		id := c.uuid()
		data = append([]byte{isUUID, byte(len(id)), 0, 0}, id...)
	default:
		return invalidNamespace
	}
	return c.toGuest(cmd, data, pageSize)
}

// uuid is the same on each host, and another one for each disk of a guest, even where two have the same serial number: Linux would refuse the second.
func (c *Controller) uuid() []byte {
	id := sha256.Sum256(fmt.Appendf(nil, "nvme%d %s", c.disk.Index+c.disk.IDOffset, c.disk.Serial))
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // of version 8
	return id[:16]
}

func (c *Controller) aboutController() []byte {
	b := make([]byte, 1024)
	le.PutUint16(b[0:], vendorID)
	le.PutUint16(b[2:], vendorID)
	copy(b[4:], fmt.Sprintf("%-20s%-40s%-8s", c.disk.Serial, model, revision))
	b[72], b[77] = 6, transferOrder // commands in a burst; MDTS
	le.PutUint32(b[80:], version)
	le.PutUint32(b[92:], namespaceNotices)
	b[111] = 1                         // a controller for I/O
	b[258], b[259] = 3, maxListeners-1 // aborts and events at a time, counted from 0
	b[260], b[261] = 1<<1|1, 1<<2      // one firmware that can't be changed; logs can be read from an offset
	le.PutUint16(b[266:], tooWarm)
	le.PutUint16(b[268:], tooHot)
	b[512], b[513] = 0x66, 0x44 // the sizes of entries, as powers of two
	le.PutUint32(b[516:], theNamespace)
	le.PutUint16(b[520:], 1<<2|1<<3) // Dataset Management, Write Zeroes
	b[525] = 3<<1 | 1                // there is a cache, and a flush may name all namespaces
	id := c.uuid()
	copy(b[768:], fmt.Sprintf("nqn.2014-08.org.nvmexpress:uuid:%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]))
	return b
}

// aboutNamespace has the physical block as the size in which it is best to write. It promises no write of more than a logical block to be atomic,
// for the host's storage does not.
func (c *Controller) aboutNamespace() []byte {
	b := make([]byte, 132)
	for _, at := range []int{0, 8, 16} { // size, capacity, use
		le.PutUint64(b[at:], c.blocks)
	}
	b[24], b[33] = 1<<4, 1<<3 // the preferred sizes are valid; zeros may give their space back
	for at := 64; at < 72; at += 2 {
		le.PutUint16(b[at:], uint16(c.disk.PhysicalBlock/c.disk.LogicalBlock-1))
	}
	if c.disk.ReadOnly {
		b[99] = 1
	}
	b[130] = byte(bits.TrailingZeros32(c.disk.LogicalBlock)) // of the only format
	return b
}

func (c *Controller) getLog(cmd *command) status {
	log := make([]byte, pageSize)
	id, offset := uint8(cmd.dword(10)), cmd.qword(12)
	switch id {
	case logErrors: // no completion says that there is more to know
	case logHealth:
		le.PutUint16(log[1:], temperature)
		log[3], log[4] = 100, 10 // spare blocks in percent, and when they would be few
	case logFirmware:
		log[0] = 1 // the slot in use
		copy(log[8:], fmt.Sprintf("%-8s", revision))
	case logNamespaces:
		if c.grown {
			le.PutUint32(log, theNamespace)
		}
	default:
		return invalidLog
	}
	if offset >= pageSize || offset%4 != 0 {
		return invalidField
	}
	dwords := uint64(cmd.dword(11)&0xffff)<<16 + uint64(cmd.dword(10)>>16) + 1
	s := c.toGuest(cmd, log[offset:], 4*dwords)
	if s == success && id == logNamespaces && cmd.dword(10)&keepEvent == 0 {
		c.grown, c.told = false, false
	}
	return s
}
