package nvme

import (
	"slices"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// The NVM command set (section 6).
const (
	opFlush       = 0x00
	opWrite       = 0x01
	opRead        = 0x02
	opWriteZeroes = 0x08
	opDataset     = 0x09

	forceAccess      = 1 << 30 // in dword 12: FUA
	zeroesDeallocate = 1 << 25 // DEAC
	deallocate       = 1 << 2  // in dword 11
	datasetRange     = 16      // bytes
	theNamespace     = 1
	allNamespaces    = 0xffff_ffff

	transferOrder    = 7
	maxTransferBytes = pageSize << transferOrder // per command

	// discardPiece is how many bytes are discarded at once. A driver may discard the whole disk, and a drain waits for
	// what has started.
	discardPiece = 256 << 20
)

// inflightCommand is an I/O command that was fetched and has not completed. The driver may have reused its queue entry,
// so the state has a copy. Its data and PRP lists belong to the controller until it completes, and are read again when
// it is reissued.
type inflightCommand struct {
	command
	sq uint16

	into []memory.Segment // destination of a read
	// discard is the remainder of a discard that was fetched on this host, and piece is how many of its ranges are in
	// progress. A discard is only a hint: after a failover it is skipped, rather than trusting a list that the driver
	// may have reused.
	discard []diskio.Range
	piece   int
}

// reissue restarts all commands in flight.
func (c *Controller) reissue() {
	c.Abandon()
	if c.shutdownFlush = false; c.status&shutdownMask == shuttingDown {
		c.flushForShutdown()
	}
	for _, f := range slices.Clone(c.inflight) {
		if c.running() {
			c.issue(f, false)
		}
	}
}

// issue hands a command to the workers, or completes an invalid one with an error.
func (c *Controller) issue(f *inflightCommand, fresh bool) {
	r := c.Request()
	if s := c.decode(f, r, fresh); s != success {
		c.completeInflight(f, s)
		return
	}
	r.DeviceData = f
	c.Submit(r)
}

func (c *Controller) decode(f *inflightCommand, r *diskio.Request, fresh bool) (s status) {
	op := f.opcode()
	switch {
	case op != opFlush && op != opWrite && op != opRead && op != opWriteZeroes && op != opDataset:
		return invalidOpcode
	case f.namespace() != theNamespace && (op != opFlush || f.namespace() != allNamespaces):
		return invalidNamespace
	case op == opFlush:
		r.Op = diskio.Flush
		return success
	case op != opRead && c.disk.ReadOnly:
		return writeProtected
	case op == opDataset:
		if fresh {
			f.discard, s = c.readDiscardRanges(&f.command)
		}
		f.nextPiece(r)
		return s
	}
	z, s := c.extent(f.qword(10), uint64(f.dword(12)&0xffff)+1)
	if s != success {
		return s
	}
	r.Durable = f.dword(12)&forceAccess != 0 || c.features[featureCache] == 0
	if op == opWriteZeroes {
		z.Unmap = f.dword(12)&zeroesDeallocate != 0
		r.Op, r.Ranges = diskio.Zero, append(r.Ranges, z)
		return success
	}
	if op == opRead {
		if f.into, s = c.pages(&f.command, uint64(z.N)); s == success {
			r.Read(z.Offset, int(z.N))
		}
		return s
	}
	from, s := c.pages(&f.command, uint64(z.N))
	if s != success {
		return s
	}
	r.Write(z.Offset, int(z.N))
	if c.p.RAM().Gather(from, 0, r.Data) < len(r.Data) { // a damaged page that could not be repaired
		return transferError
	}
	return success
}

// extent converts a range of blocks to bytes.
func (c *Controller) extent(first, blocks uint64) (diskio.Range, status) {
	if first > c.blocks || blocks > c.blocks-first {
		return diskio.Range{}, outOfRange
	}
	size := uint64(c.disk.LogicalBlock)
	return diskio.Range{Offset: int64(first * size), N: int64(blocks * size)}, success
}

// readDiscardRanges reads the ranges of Dataset Management. Attributes other than "deallocate" are ignored.
func (c *Controller) readDiscardRanges(cmd *command) (all []diskio.Range, s status) {
	if cmd.dword(11)&deallocate == 0 {
		return nil, success
	}
	list, s := c.fromGuest(cmd, (uint64(cmd.dword(10)&0xff)+1)*datasetRange)
	for ; len(list) > 0; list = list[datasetRange:] {
		z, s := c.extent(le.Uint64(list[8:]), uint64(le.Uint32(list[4:])))
		if s != success {
			return nil, s
		}
		if z.Unmap = true; z.N > 0 {
			all = append(all, z)
		}
	}
	return all, s
}

// nextPiece makes r the next part of a discard.
func (f *inflightCommand) nextPiece(r *diskio.Request) {
	if len(f.discard) > 0 && f.discard[0].N > discardPiece {
		head := f.discard[0]
		head.N = discardPiece
		f.discard[0].Offset, f.discard[0].N = head.Offset+discardPiece, f.discard[0].N-discardPiece
		f.discard = slices.Insert(f.discard, 0, head)
	}
	var bytes int64
	for f.piece = 0; f.piece < len(f.discard) && bytes+f.discard[f.piece].N <= discardPiece; f.piece++ {
		bytes += f.discard[f.piece].N
	}
	r.Op, r.Ranges = diskio.Discard, append(r.Ranges, f.discard[:f.piece]...)
}

// finish completes the commands that have been executed.
func (c *Controller) finish(done []*diskio.Request) {
	for _, r := range done {
		f, _ := r.DeviceData.(*inflightCommand)
		switch {
		case f == nil:
			c.flushedForShutdown(r.Failed)
		case !c.running():
		case r.Failed && r.Op == diskio.Read:
			c.completeInflight(f, readError)
		case r.Failed:
			c.completeInflight(f, writeFault)
		case r.Op == diskio.Read && c.p.RAM().Scatter(f.into, 0, r.Data) < len(r.Data):
			c.completeInflight(f, transferError)
		case r.Op == diskio.Discard && f.piece < len(f.discard):
			f.discard = f.discard[f.piece:]
			c.issue(f, false)
			c.Wake()
		default:
			c.completeInflight(f, success)
		}
	}
	c.interrupt()
}
