package nvme

import (
	"crypto/sha256"
	"fmt"
	"math/bits"
)

// Selectors of Identify and Get Log Page (sections 5.15 and 5.14).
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

	// Temperatures in K. Monitoring tools warn about a disk that is below room temperature.
	temperature         = 300
	warningTemperature  = 343
	criticalTemperature = 373
)

func (c *Controller) identify(cmd *command) status {
	var data []byte
	switch what, n := uint8(cmd.dword(10)), cmd.namespace(); {
	case what == identifyController:
		data = c.controllerData()
	case what == identifyList && n == 0: // the namespaces after n
		data = le.AppendUint32(nil, theNamespace)
	case what == identifyList && n < allNamespaces-1:
	case what > identifyNames:
		return invalidField
	case what == identifyNamespace && (n == theNamespace || n == allNamespaces):
		data = c.namespaceData()
	case what == identifyNames && n == theNamespace:
		const isUUID = 3
		id := c.uuid()
		data = append([]byte{isUUID, byte(len(id)), 0, 0}, id...)
	default:
		return invalidNamespace
	}
	return c.toGuest(cmd, data, pageSize)
}

// uuid returns an ID that is the same on each host, and differs between a guest's disks even if they have the same
// serial number. Linux would refuse a duplicate.
func (c *Controller) uuid() []byte {
	id := sha256.Sum256(fmt.Appendf(nil, "nvme%d %s", c.disk.Index+c.disk.IDOffset, c.disk.Serial))
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // version 8
	return id[:16]
}

func (c *Controller) controllerData() []byte {
	b := make([]byte, 1024)
	le.PutUint16(b[0:], vendorID)
	le.PutUint16(b[2:], vendorID)
	copy(b[4:], fmt.Sprintf("%-20s%-40s%-8s", c.disk.Serial, model, revision))
	b[72], b[77] = 6, transferOrder // commands in a burst; MDTS
	le.PutUint32(b[80:], version)
	le.PutUint32(b[92:], namespaceNotices)
	b[111] = 1                             // an I/O controller
	b[258], b[259] = 3, maxEventRequests-1 // concurrent aborts and events, zero-based
	b[260], b[261] = 1<<1|1, 1<<2          // one read-only firmware slot; logs can be read from an offset
	le.PutUint16(b[266:], warningTemperature)
	le.PutUint16(b[268:], criticalTemperature)
	b[512], b[513] = 0x66, 0x44 // the sizes of entries, as powers of two
	le.PutUint32(b[516:], theNamespace)
	le.PutUint16(b[520:], 1<<2|1<<3) // Dataset Management, Write Zeroes
	b[525] = 3<<1 | 1                // there is a cache, and a flush may name all namespaces
	id := c.uuid()
	copy(b[768:], fmt.Sprintf("nqn.2014-08.org.nvmexpress:uuid:%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]))
	return b
}

// namespaceData reports the physical block as the preferred write size. It promises atomicity only for one logical
// block, because the host's storage guarantees no more.
func (c *Controller) namespaceData() []byte {
	b := make([]byte, 132)
	for _, at := range []int{0, 8, 16} { // size, capacity, use
		le.PutUint64(b[at:], c.blocks)
	}
	b[24], b[33] = 1<<4, 1<<3 // the preferred sizes are valid; Write Zeroes may deallocate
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
	case logErrors: // empty: no completion sets the More bit
	case logHealth:
		le.PutUint16(log[1:], temperature)
		log[3], log[4] = 100, 10 // available spare in percent, and its threshold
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
		c.grown, c.growthReported = false, false
	}
	return s
}
