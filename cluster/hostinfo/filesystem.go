package hostinfo

import (
	"fmt"
	"strings"
	"time"
)

const (
	// LittleRoom is the number of free bytes below which somebody has to make room now. No guest moves for want of room to a host with less.
	LittleRoom = 64 << 20
	fewInodes  = 1000
	// fullSoon is how long before a file system is full people are warned.
	fullSoon = 14 * 24 * time.Hour
)

// FileSystem describes a file system that the product uses on a host.
type FileSystem struct {
	Path string `json:"path"` // the first of the paths in use on it
	// For says what uses the file system: "state_dir", "run_dir", "storage NAME", "guest NAME".
	For        []string `json:"for"`
	TotalBytes uint64   `json:"total_bytes"`
	FreeBytes  uint64   `json:"free_bytes"` // available to guests' processes, which are not root's
	Inodes     uint64   `json:"inodes,omitempty"`
	FreeInodes uint64   `json:"free_inodes,omitempty"`
	// PromisedBytes is how far the sparse disks of guests there can still grow. More than FreeBytes is overcommitted.
	PromisedBytes uint64 `json:"promised_bytes,omitempty"`
	// SharedBytes is the part of PromisedBytes that the disks share with snapshots or clones. Overwriting it needs new space.
	SharedBytes uint64 `json:"shared_bytes,omitempty"`
	// DaysLeft is when the file system is full at the rate of the last days. It is missing if that is not in sight.
	DaysLeft *float64 `json:"days_left,omitempty"`
}

// IsFull reports that next to nothing is left. Small file systems, such as a witness's /run, have a limit of their own.
func (f FileSystem) IsFull() bool { return f.FreeBytes < min(LittleRoom, f.TotalBytes/10) }

// Trouble returns a warning if the file system is full or soon will be, else "".
func (f FileSystem) Trouble() string {
	of := fmt.Sprintf("%s (%s)", f.Path, strings.Join(f.For, ", "))
	switch {
	case f.IsFull():
		return fmt.Sprintf("only %d MiB are left in %s: free up disk space", f.FreeBytes>>20, of)
	case f.Inodes > 0 && f.FreeInodes < min(fewInodes, f.Inodes/10):
		return fmt.Sprintf("only %d inodes are left in %s, and each file needs one: delete unneeded files", f.FreeInodes, of)
	case f.DaysLeft != nil && *f.DaysLeft < fullSoon.Hours()/24:
		in := fmt.Sprintf("%.0f days", *f.DaysLeft)
		if *f.DaysLeft < 2 {
			in = fmt.Sprintf("%.0f hours", *f.DaysLeft*24)
		}
		return fmt.Sprintf("at the recent growth rate %s will be full in %s, %.1f GiB are left: free up disk space, or enlarge it", of, in, float64(f.FreeBytes)/(1<<30))
	}
	return ""
}
