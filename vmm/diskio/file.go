package diskio

import (
	"cmp"
	"fmt"
	"io"
)

// File is a disk's storage: a raw image. Its methods are called from several goroutines at a time, without the device
// lock. Concurrent calls overlap only if both read.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Size() int64 // in bytes; it only grows
}

// Zeroer is a File that can zero a range without writing it. With unmap it also deallocates the range. If it returns
// errors.ErrUnsupported, the range is unchanged.
type Zeroer interface {
	Zero(offset, n int64, unmap bool) error
}

// Sparse is a File that can report its holes. NextData returns the offset of the first byte at or after offset that may
// be nonzero; see blockfile.NextData.
type Sparse interface{ NextData(offset int64) int64 }

// Expect notifies f of a queued write, if f has an Expect method. That method must not block.
func Expect(f File, offset, n int64) {
	if e, ok := f.(interface{ Expect(offset, n int64) }); ok {
		e.Expect(offset, n)
	}
}

// Config describes a disk, independent of the device model.
type Config struct {
	Index    int  // the disk's number, as in Output.DiskWritten
	Slot     int  // for hot plug (pci.Host.Insert); 0: none
	File     File // may also implement Zeroer and Sparse
	ReadOnly bool
	Serial   string // at most SerialBytes
	Queues   int    // 0 means 1
	// LogicalBlock is the guest's sector size and PhysicalBlock its preferred write size. Both are in bytes and powers
	// of two; 0 means 512 and 4,096.
	LogicalBlock, PhysicalBlock uint32
	// IDOffset is added to Index in identifiers that the guest sees, so that they stay the same when an earlier disk is
	// removed.
	IDOffset int
	// Failed, if set, is called for each failed access to the file, without the device lock, before the guest sees the
	// error. Returning true keeps the request in flight: the guest sees no completion, and a device that resumes from
	// the disk's state reissues it.
	Failed func(Error) (hold bool)
	// OnNoSpace, if set, is called without the device lock when requests start to wait for space in the file.
	OnNoSpace func(why error)
}

const (
	// SectorBytes is the smallest logical block.
	SectorBytes = 512
	// SerialBytes and MaxQueues limit the length of a disk's serial number and the number of its queues.
	SerialBytes = 20
	MaxQueues   = 16
	// The default physical block is 4 KiB, as for most file systems and drives. Smaller writes work, but cost a read.
	physicalBlock = 4096
)

// Checked returns c with its defaults applied, or an error if c is invalid.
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

// Error describes a failed access to a disk's file.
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
