package virtio

import (
	"math"
	"slices"

	"github.com/pollux-ha/pollux/vmm/diskio"
)

// maxFailedWrites bounds the ranges that a disk remembers. Beyond it, flushes fail until the driver resets the disk.
const maxFailedWrites = 256

// failedWrites are the ranges whose write has failed, and that were not written again. No flush succeeds while there is
// one.
//
// virtio has no FUA. The Windows driver (viostor) follows such a write with a flush, even if the write has failed, and
// reports only the status of the flush. Failing just the next flush would not be enough: with several queues it may
// belong to another request.
//
// They are not part of a checkpoint, because a guest with a replica never sees a failed write.
type failedWrites []diskio.Range

// note records a completed request, and reports whether it is a flush that must fail.
func (f *failedWrites) note(r *diskio.Request) (fails bool) {
	if r.Op != diskio.Write && r.Op != diskio.Zero {
		return r.Op == diskio.Flush && len(*f) > 0
	}
	for _, z := range r.Ranges {
		*f = slices.DeleteFunc(*f, func(o diskio.Range) bool { return z.Offset <= o.Offset && o.Offset+o.N <= z.Offset+z.N })
		switch {
		case !r.Failed:
		case len(*f) < maxFailedWrites:
			*f = append(*f, z)
		default:
			*f = append((*f)[:0], diskio.Range{N: math.MaxInt64})
		}
	}
	return false
}
