package fork

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// If Snapshot.Tracked is set, a request may add one of these to a disk's volume. Its offset is then a segment number.
const (
	asksSums = 1 << 16 // answered with cbt.Sums
	asksMap  = 2 << 16 // answered with the allocation of the first segment from there on that may have data
)

// allocation is a segment's number, then a byte for each of its blocks: 1 if it may have data.
type allocation [8 + cbt.SegmentBlocks]byte

func (a *allocation) segment() int64 { return int64(binary.LittleEndian.Uint64(a[:])) }

// Track lets the fork request holes and checksums. It must precede Begin.
func (o *Origin) Track() { o.tracked = true }

func (o *Origin) answerTracking(r forkwire.Request, pace func()) ([]byte, error) {
	disks, disk := o.View.Disks, int(r.Volume%asksSums)-forkwire.FirstDisk
	if disk < 0 || disk >= len(disks) || r.Offset < 0 || r.Offset > disks[disk].Size()/cbt.SegmentBytes {
		return nil, fmt.Errorf("the fork asks about segment %d of disk %d, which does not exist", r.Offset, disk)
	}
	if r.Volume&asksMap != 0 {
		return allocationFrom(disks[disk].NextData, r.Offset)[:], o.alive.Err()
	}
	sums := new(cbt.Sums)
	return sums[:], disks[disk].Sums(r.Offset, sums, pace)
}

func allocationFrom(nextData func(offset int64) int64, from int64) *allocation {
	a, segment := new(allocation), nextData(from*cbt.SegmentBytes)/cbt.SegmentBytes
	binary.LittleEndian.PutUint64(a[:], uint64(segment))
	allocated := cbt.Allocated(nextData)
	for i := range int64(cbt.SegmentBlocks) {
		if allocated(segment*cbt.SegmentBlocks + i) {
			a[8+i] = 1
		}
	}
	return a
}

// Sums reads the checksums of a segment as of the snapshot. The fork must be Tracked.
func (d *Disk) Sums(segment int64, into *cbt.Sums) error {
	return d.f.read(asksSums+d.volume, into[:], segment)
}

// Extent returns the first range, at or after an offset, that may hold data as of the snapshot. The range is empty if
// there is none, and never crosses the end of its segment. The fork must be Tracked.
func (d *Disk) Extent(offset int64) (from, to int64, err error) {
	d.f.diskMu.Lock()
	defer d.f.diskMu.Unlock()
	for offset < d.Size() {
		if segment := offset / cbt.SegmentBytes; d.allocation == nil || segment < d.asked || segment > d.allocation.segment() {
			a := new(allocation)
			if err := d.f.read(asksMap+d.volume, a[:], segment); err != nil {
				return 0, 0, err
			}
			if a.segment() < segment {
				return 0, 0, errInvalidMessage
			}
			d.allocation, d.asked = a, segment
		}
		begin := d.allocation.segment() * cbt.SegmentBytes
		data := bytes.TrimLeft(d.allocation[8+max(0, offset-begin)/cbt.BlockBytes:], "\x00")
		place := func(rest []byte) int64 { return min(begin+cbt.SegmentBytes-int64(len(rest))*cbt.BlockBytes, d.Size()) }
		if offset = max(offset, place(data)); len(data) > 0 {
			return offset, place(bytes.TrimLeft(data, "\x01")), nil
		}
	}
	return d.Size(), d.Size(), nil
}
