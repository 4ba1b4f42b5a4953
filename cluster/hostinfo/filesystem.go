package hostinfo

import (
	"fmt"
	"strings"
	"time"
)

const (
	// CriticalFreeBytes is the free space below which an operator must act now. A guest that lacks space never moves to
	// a host with less.
	CriticalFreeBytes = 64 << 20
	minFreeInodes     = 1000
	// fullWarningHorizon is how long before a file system is projected to be full a warning is given.
	fullWarningHorizon = 14 * 24 * time.Hour
)

// FileSystem describes a file system that the product uses on a host.
type FileSystem struct {
	Path string `json:"path"` // the first of the paths in use on it
	// For lists what uses the file system: "state_dir", "run_dir", "storage NAME", "guest NAME".
	For        []string `json:"for"`
	TotalBytes uint64   `json:"total_bytes"`
	FreeBytes  uint64   `json:"free_bytes"` // available to guest processes, which do not run as root
	Inodes     uint64   `json:"inodes,omitempty"`
	FreeInodes uint64   `json:"free_inodes,omitempty"`
	// PromisedBytes is how far the sparse disks of guests there can still grow. More than FreeBytes is overcommitted.
	PromisedBytes uint64 `json:"promised_bytes,omitempty"`
	// SharedBytes is the part of PromisedBytes that the disks share with snapshots or clones. Overwriting it needs new space.
	SharedBytes uint64 `json:"shared_bytes,omitempty"`
	// DaysLeft is the time until the file system is full at the recent growth rate, or nil if that is not foreseeable.
	DaysLeft *float64 `json:"days_left,omitempty"`
}

// IsFull reports whether almost no space is left. The limit is lower for small file systems, such as a witness's /run.
func (f FileSystem) IsFull() bool { return f.FreeBytes < min(CriticalFreeBytes, f.TotalBytes/10) }

// Warning returns a warning if the file system is full or soon will be, else "".
func (f FileSystem) Warning() string {
	of := fmt.Sprintf("%s (%s)", f.Path, strings.Join(f.For, ", "))
	switch {
	case f.IsFull():
		return fmt.Sprintf("only %d MiB are left in %s: free up disk space", f.FreeBytes>>20, of)
	case f.Inodes > 0 && f.FreeInodes < min(minFreeInodes, f.Inodes/10):
		return fmt.Sprintf("only %d inodes are left in %s, and each file needs one: delete unneeded files", f.FreeInodes, of)
	case f.DaysLeft != nil && *f.DaysLeft < fullWarningHorizon.Hours()/24:
		in := fmt.Sprintf("%.0f days", *f.DaysLeft)
		if *f.DaysLeft < 2 {
			in = fmt.Sprintf("%.0f hours", *f.DaysLeft*24)
		}
		return fmt.Sprintf("at the recent growth rate %s will be full in %s, %.1f GiB are left: free up disk space, or enlarge it", of, in, float64(f.FreeBytes)/(1<<30))
	}
	return ""
}
