package hostinfo

import (
	"fmt"
	"strings"
)

// LostRange is a part of a disk in which a salvage has replaced damaged data with zeros.
type LostRange struct {
	Disk   string `json:"disk,omitempty"`
	Offset int64  `json:"offset"`
	Bytes  int64  `json:"bytes"`
	// LostBytes is less than Bytes if several ranges were merged to keep a list short.
	LostBytes int64 `json:"lost_bytes"`
}

// End is the offset after the range.
func (r LostRange) End() int64 { return r.Offset + r.Bytes }

func (r LostRange) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s bytes %d-%d: %d lost and replaced with zeros", r.Disk, r.Offset, r.End()-1, r.LostBytes))
}

// LostRanges returns Lost, or nil.
func (j DiskJob) LostRanges() []LostRange {
	if j.Lost == nil {
		return nil
	}
	return *j.Lost
}
