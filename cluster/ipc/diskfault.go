package ipc

import (
	"fmt"
	"time"
)

// OrderDiskFault has a disk of the copy fail.
const OrderDiskFault = "disk-fault"

// How a disk can be made to fail.
const (
	DiskUnreadable = "read"  // a range can't be read until it has been written, as a bad sector
	DiskUnwritable = "write" // writes and flushes fail
	DiskFull       = "full"  // there is no room for writes
	DiskHangs      = "hang"  // nothing is answered
)

// MaxDiskFault is how long a disk may be made to fail.
const MaxDiskFault = time.Hour

// DiskFault says how a disk is to fail.
type DiskFault struct {
	Disk int    `json:"disk"` // from 0
	Kind string `json:"kind"`
	// Offset and Bytes are the range of DiskUnreadable; 0 bytes: up to the disk's end.
	Offset int64 `json:"offset,omitempty"`
	Bytes  int64 `json:"bytes,omitempty"`
	// Seconds is when the disk is good again.
	Seconds float64 `json:"seconds"`
}

// For is how long the fault lasts.
func (f DiskFault) For() time.Duration { return time.Duration(f.Seconds * float64(time.Second)) }

// Check says what is wrong with an order for a disk of size bytes.
func (f DiskFault) Check(size int64) error {
	switch f.Kind {
	case DiskUnwritable, DiskFull, DiskHangs:
		if f.Offset != 0 || f.Bytes != 0 {
			return fmt.Errorf("only a range that can't be read (%q) has an offset and a length", DiskUnreadable)
		}
	case DiskUnreadable:
		if f.Offset < 0 || f.Bytes < 0 || f.Offset >= size || f.Bytes > size-f.Offset {
			return fmt.Errorf("%d bytes at %d: the disk has %d", f.Bytes, f.Offset, size)
		}
	default:
		return fmt.Errorf("a disk fault must be %q, %q, %q or %q, not %q", DiskUnreadable, DiskUnwritable, DiskFull, DiskHangs, f.Kind)
	}
	if !(f.Seconds > 0 && f.Seconds <= MaxDiskFault.Seconds()) {
		return fmt.Errorf("a disk fault lasts up to %v, not %v s", MaxDiskFault, f.Seconds)
	}
	return nil
}
