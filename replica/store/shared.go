package store

import (
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/space"
)

// cowExtent is what XFS reserves around an overwritten shared block.
const cowExtent = 128 << 10

var errSharedLimit = fmt.Errorf("%w for overwriting blocks that are shared with a snapshot or clone (the rest is reserved for other guests)", unix.ENOSPC)

// sharedGuard stops copy-on-write at space.SharedLimit, so that one guest's snapshots can't pause the other guests.
type sharedGuard struct {
	enabled bool
	credit  atomic.Int64 // bytes that may be written before the next check
}

// admit returns the error of a full file system if a write would exceed the limit. If the kernel can't tell, the write
// proceeds.
func (g *sharedGuard) admit(f *os.File, offset, n int64) error {
	if !g.enabled || g.credit.Add(-n-cowExtent) >= 0 {
		return nil
	}
	b, err := space.OfFile(f)
	if left := int64(b.Above(space.SharedLimit)) - n; err != nil || left > 0 {
		g.credit.Store(min(left, int64(space.SharedLimit(b.TotalBytes))) / 16) // other disks have credit too
	} else if shared, _ := reflink.SharedIn(f, offset, offset+n); shared > 0 {
		return errSharedLimit
	}
	return nil
}
