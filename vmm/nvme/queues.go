package nvme

import (
	"slices"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	commandSize    = 64
	completionSize = 16
	// fetchBatch is how many commands are fetched while holding the device lock.
	fetchBatch = 64
)

// ring is a queue in guest memory (section 4.1). One of size 0 does not exist.
type ring struct {
	base             uint64
	size, head, tail uint16
}

func (q ring) fits(ram *memory.RAM, entry uint64) bool {
	return q.size >= 2 && q.base%pageSize == 0 && ram.Contains(q.base, uint64(q.size)*entry)
}

// between returns the number of entries from one index to another.
func (q ring) between(from, to uint16) uint16 { return (to + q.size - from) % q.size }

func (q ring) used() uint16 { return q.between(q.head, q.tail) }

type submissions struct {
	ring
	cq uint16
}

type completions struct {
	ring
	phase      bool // of the next entry
	interrupts bool
	vector     uint16

	reserved   uint16 // entries for commands in flight
	unsignaled bool   // entries were added since the last interrupt
}

func (q *completions) hasSpace() bool { return q.used()+q.reserved < q.size-1 }

// command is an entry of a submission queue (section 4.2).
type command [commandSize]byte

func (c *command) opcode() uint8      { return c[0] }
func (c *command) id() uint16         { return le.Uint16(c[2:]) }
func (c *command) namespace() uint32  { return le.Uint32(c[4:]) }
func (c *command) dword(n int) uint32 { return le.Uint32(c[4*n:]) }
func (c *command) qword(n int) uint64 { return le.Uint64(c[4*n:]) }

// status is a command's completion status: type and code (section 4.6.1.2).
type status uint16

const (
	success status = 0
	// doNotRetry is the DNR bit.
	doNotRetry status = 1 << 14

	invalidOpcode    = doNotRetry | 0x001
	invalidField     = doNotRetry | 0x002
	transferError    = doNotRetry | 0x004
	invalidNamespace = doNotRetry | 0x00b
	invalidOffset    = doNotRetry | 0x013
	writeProtected   = doNotRetry | 0x020
	outOfRange       = doNotRetry | 0x080
	invalidCQ        = doNotRetry | 0x100
	invalidQueue     = doNotRetry | 0x101
	invalidSize      = doNotRetry | 0x102
	tooManyEvents    = doNotRetry | 0x105
	invalidVector    = doNotRetry | 0x108
	invalidLog       = doNotRetry | 0x109
	queueInUse       = doNotRetry | 0x10c
	notSaveable      = doNotRetry | 0x10d

	writeFault status = 0x280
	readError  status = 0x281
)

// serve fetches commands from the queues in turn, and signals all completions to the driver.
func (c *Controller) serve() {
	before, _ := c.Held()
	for taken, idle := 0, 0; c.running() && idle < len(c.sq); c.nextQueue = (c.nextQueue + 1) % len(c.sq) {
		if waiting, _ := c.Held(); taken == fetchBatch || waiting-before >= diskio.MaxTakeBytes {
			c.serveLater()
			break
		}
		if idle++; c.fetch(c.nextQueue) {
			taken, idle = taken+1, 0
		}
	}
	c.notifyGrowth()
	c.Wake()
	c.interrupt()
}

// serveLater serves the queues after releasing the device lock, so that a guest that keeps adding commands can't delay
// a checkpoint.
func (c *Controller) serveLater() {
	if c.servePending {
		return
	}
	c.servePending = true
	go func() {
		c.p.Lock()
		defer c.p.Unlock()
		c.servePending = false
		c.serve()
	}()
}

// refill resumes fetching once the disk's queue has space again.
func (c *Controller) refill() {
	if c.full && !c.Full() {
		c.full = false
		c.serve()
	}
}

// fetch takes the next command of a queue, and reports whether it did.
func (c *Controller) fetch(id int) bool {
	q := &c.sq[id]
	if q.head == q.tail || !c.cq[q.cq].hasSpace() {
		return false
	}
	if id != 0 && c.Full() {
		c.full = true
		return false
	}
	var cmd command
	if c.p.RAM().Read(q.base+uint64(q.head)*commandSize, cmd[:]) != nil {
		c.fail()
		return false
	}
	q.head = (q.head + 1) % q.size
	switch {
	case cmd[1] != 0: // fused commands and SGLs are not supported
		c.complete(uint16(id), cmd.id(), invalidField, 0)
	case id == 0:
		c.administer(&cmd)
	default:
		f := &inflightCommand{command: cmd, sq: uint16(id)}
		c.inflight = append(c.inflight, f)
		c.cq[q.cq].reserved++
		c.issue(f, true)
	}
	return true
}

// completeInflight completes a command in flight.
func (c *Controller) completeInflight(f *inflightCommand, s status) {
	if i := slices.Index(c.inflight, f); i >= 0 { // it is near the front, unless the controller has failed
		c.inflight = slices.Delete(c.inflight, i, i+1)
		c.cq[c.sq[f.sq].cq].reserved--
		c.complete(f.sq, f.id(), s, 0)
	}
}

// complete writes a command's completion, for which there must be space. The phase bit is written last, because a
// polling driver consumes the entry as soon as it sees it.
func (c *Controller) complete(sq, id uint16, s status, result uint32) {
	q := &c.cq[c.sq[sq].cq]
	var e [completionSize]byte
	le.PutUint32(e[0:], result)
	le.PutUint16(e[8:], c.sq[sq].head)
	le.PutUint16(e[10:], sq)
	le.PutUint16(e[12:], id)
	if le.PutUint16(e[14:], uint16(s)<<1); q.phase {
		e[14] |= 1
	}
	at := q.base + uint64(q.tail)*completionSize
	if c.p.RAM().Write(at, e[:12]) != nil || c.p.RAM().Write(at+12, e[12:]) != nil {
		c.fail()
		return
	}
	if q.tail, q.unsignaled = (q.tail+1)%q.size, true; q.tail == 0 {
		q.phase = !q.phase
	}
}

// interrupt sends an MSI-X message for each queue with new entries. Without MSI-X the line is high while any queue has
// entries (section 7.5).
func (c *Controller) interrupt() {
	if !c.active {
		return
	}
	level := false
	for i := range c.cq {
		q := &c.cq[i]
		if q.unsignaled && q.interrupts {
			c.msix.Trigger(q.vector)
		}
		q.unsignaled, level = false, level || q.interrupts && q.head != q.tail
	}
	c.fn.SetINTx(level && c.masked&1 == 0)
}
