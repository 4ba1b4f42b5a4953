package ipc

import (
	"fmt"
	"time"
)

// CommandDiskFault injects a fault into one of the process's disks.
const CommandDiskFault = "disk-fault"

// The kinds of DiskFault.
const (
	DiskUnreadable = "read"  // a range can't be read until it is rewritten, like a bad sector
	DiskUnwritable = "write" // writes and flushes fail
	DiskFull       = "full"  // writes fail for lack of space
	DiskHangs      = "hang"  // no request completes
)

// MaxDiskFault is the maximum duration of a DiskFault.
const MaxDiskFault = time.Hour

// DiskFault describes a disk fault to inject.
type DiskFault struct {
	Disk int    `json:"disk"` // from 0
	Kind string `json:"kind"`
	// Offset and Bytes are the range of a DiskUnreadable. If Bytes is 0, it extends to the end of the disk.
	Offset int64 `json:"offset,omitempty"`
	Bytes  int64 `json:"bytes,omitempty"`
	// Seconds is the duration of the fault.
	Seconds float64 `json:"seconds"`
}

// For returns the duration of the fault.
func (f DiskFault) For() time.Duration { return time.Duration(f.Seconds * float64(time.Second)) }

// Check returns an error if f is invalid for a disk of size bytes.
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
