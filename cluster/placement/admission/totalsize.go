package admission

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// maxTotalDiskBytes is what one message of written regions covers (checkpoint.MaxRegionWords). Beyond it every resync
// would compare all data.
const maxTotalDiskBytes = 120 << 40

// checkTotalSize refuses to take a guest's disks beyond the limit. A guest that exceeds it already keeps working.
func checkTotalSize(now, wanted raftstate.Spec) error {
	total := func(s raftstate.Spec) (bytes uint64) {
		for _, d := range s.Disks {
			bytes += d.SizeBytes
		}
		return bytes
	}
	if total(wanted) > max(total(now), maxTotalDiskBytes) {
		return fmt.Errorf("the disks add up to %s, and the limit for a guest is %d TiB: use smaller disks, or several guests", Size(total(wanted)), maxTotalDiskBytes>>40)
	}
	return nil
}
