package diskio

import (
	"cmp"
	"fmt"
	"io"
)

// File is a disk's storage: a raw image. Its methods are called from several goroutines at a time,
// without the device lock; never two of them for ranges that overlap, unless both read.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Size() int64 // in bytes; it only grows
}

// Zeroer is a File that can make a range zero without writing it, with unmap giving its space back. An
// errors.ErrUnsupported leaves the range as it was.
type Zeroer interface {
	Zero(offset, n int64, unmap bool) error
}

// Sparse is a File that knows its holes: NextData is the offset of the first byte from offset on that may
// not be zero; see blockfile.NextData.
type Sparse interface{ NextData(offset int64) int64 }

// Expect tells a File of a write that is queued, if it has such a method. That must not block.
func Expect(f File, offset, n int64) {
	if e, ok := f.(interface{ Expect(offset, n int64) }); ok {
		e.Expect(offset, n)
	}
}

// Config describes a disk, whatever device shows it to the guest.
type Config struct {
	Index    int  // the disk's number, as in Output.DiskWritten
	Slot     int  // for hot plug (pci.Host.Insert); 0: none
	File     File // may be a Zeroer and Sparse, too
	ReadOnly bool
	Serial   string // at most SerialBytes
	Queues   int    // 0 is one
	// LogicalBlock is what the guest takes for a sector, PhysicalBlock what it should write at once, in bytes, both powers of two; 0: 512 and 4,096.
	LogicalBlock, PhysicalBlock uint32
	// IDOffset is added to Index in identifiers that the guest sees, so that they stay the same when an earlier disk is removed.
	IDOffset int
	// Failed, if set, is told of each access to the file that failed, without the device lock, before the
	// guest is. True keeps the request in flight: the guest hears nothing, and whoever goes on from the
	// disk's state issues it again.
	Failed func(Error) (hold bool)
	// Short, if set, is told that requests begin to wait for room in the file, without the device lock.
	Short func(why error)
}

const (
	// SectorBytes is the smallest logical block.
	SectorBytes = 512
	// SerialBytes and MaxQueues bound a disk's serial number and its queues.
	SerialBytes = 20
	MaxQueues   = 16
	// Physical blocks are 4 KiB unless somebody says otherwise, as most file systems' and drives' are: smaller writes work, and cost a read.
	physicalBlock = 4096
)

// Checked is the description with what was left out, or says why there can't be such a disk.
func (c Config) Checked() (Config, error) {
	if len(c.Serial) > SerialBytes {
		return c, fmt.Errorf("disk %d: serial %q is longer than %d bytes", c.Index, c.Serial, SerialBytes)
	}
	if c.Queues < 0 || c.Queues > MaxQueues {
		return c, fmt.Errorf("disk %d: %d queues; the limit is %d", c.Index, c.Queues, MaxQueues)
	}
	logical := cmp.Or(c.LogicalBlock, SectorBytes)
	physical := max(logical, cmp.Or(c.PhysicalBlock, physicalBlock))
	if logical < SectorBytes || logical&(logical-1) != 0 || physical&(physical-1) != 0 {
		return c, fmt.Errorf("disk %d: blocks of %d and %d bytes are not possible", c.Index, logical, physical)
	}
	if _, removable := c.File.(*Medium); !removable && c.File.Size() < int64(logical) {
		return c, fmt.Errorf("disk %d: an image of %d bytes does not hold one sector", c.Index, c.File.Size())
	}
	c.Queues, c.LogicalBlock, c.PhysicalBlock = max(c.Queues, 1), logical, physical
	return c, nil
}

// Error is an access to a disk's file that failed.
type Error struct {
	Disk   int
	Op     string // "read", "write", "zero" or "flush"
	Offset int64  // bytes
	Bytes  int64
	Err    error
}

func (e Error) Error() string {
	if e.Op == "flush" {
		return fmt.Sprintf("flush disk %d: %v", e.Disk, e.Err)
	}
	return fmt.Sprintf("%s %d bytes at %d of disk %d: %v", e.Op, e.Bytes, e.Offset, e.Disk, e.Err)
}

func (e Error) Unwrap() error { return e.Err }
