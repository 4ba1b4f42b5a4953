package fork

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/pollux-ha/pollux/internal/base/cbt"
)

// If Moment.Tracked is set, a request can have one of these added to a disk's volume. Its offset is then a segment.
const (
	asksSums = 1 << 16 // answered with cbt.Sums
	asksMap  = 2 << 16 // answered with the allocation of the first segment from there on that may have data
)

// allocation is a segment's number, then a byte for each of its blocks: 1 if it may have data.
type allocation [8 + cbt.SegmentBlocks]byte

func (a *allocation) segment() int64 { return int64(binary.LittleEndian.Uint64(a[:])) }

// Tracked is a disk with changed block tracking, as it is now.
type Tracked interface {
	NextData(offset int64) int64
	Sums(ctx context.Context, segment int64, into *cbt.Sums, pace func()) error
}

// tracking answers from the present disks, and corrects that for the blocks that were overwritten since the moment.
// These are noted before the write and looked up last.
type tracking struct {
	disks []Tracked
	sync  func() error

	mu          sync.Mutex
	overwritten []cbt.Bitmap
}

// Track lets the fork ask for holes and checksums. It comes before Begin. flush makes the disks durable, because a file
// system may report unsynced data as a hole.
func (o *Origin) Track(disks []Tracked, flush func() error) {
	if len(disks) == len(o.volumes)-firstDisk {
		o.tracking = &tracking{disks: disks, sync: sync.OnceValue(flush), overwritten: make([]cbt.Bitmap, len(disks))}
	}
}

func (t *tracking) note(disk int, offset, n int64) {
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.overwritten[disk].Add(cbt.Blocks(offset, n))
	}
}

// nextOverwritten returns the first such block in [from, end), or end.
func (t *tracking) nextOverwritten(disk int, from, end int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	for block := range t.overwritten[disk].Within(from, end) {
		return block
	}
	return end
}

func (o *Origin) answerTracking(r request, buf []byte, pace func()) ([]byte, error) {
	t, disk := o.tracking, int(r.Volume%asksSums)-firstDisk
	if disk < 0 || disk >= len(t.disks) || r.Offset < 0 || r.Offset > o.volumes[firstDisk+disk].now.Size()/cbt.SegmentBytes {
		return nil, fmt.Errorf("the fork asks about segment %d of disk %d, which does not exist", r.Offset, disk)
	}
	if err := t.sync(); err != nil {
		return nil, err
	}
	if r.Volume&asksMap != 0 {
		return o.allocation(disk, r.Offset)[:], o.alive.Err()
	}
	sums := new(cbt.Sums)
	if err := t.disks[disk].Sums(o.alive, r.Offset, sums, pace); err != nil {
		return nil, fmt.Errorf("compute the checksums of disk %d: %w", disk, err)
	}
	size, end := o.volumes[firstDisk+disk].now.Size(), (r.Offset+1)*cbt.SegmentBlocks
	for block := t.nextOverwritten(disk, end-cbt.SegmentBlocks, end); block < end; block = t.nextOverwritten(disk, block+1, end) {
		at := min(block*cbt.BlockBytes, size) // the disk may have grown
		data, err := o.read(request{uint32(firstDisk + disk), uint32(min(cbt.BlockBytes, size-at)), at}, buf)
		if err != nil {
			return nil, err
		}
		*sums.At(block) = cbt.SumOf(data)
		pace()
	}
	return sums[:], o.alive.Err()
}

func (o *Origin) allocation(disk int, from int64) *allocation {
	t, a := o.tracking, new(allocation)
	data := t.disks[disk].NextData(from*cbt.SegmentBytes) / cbt.BlockBytes
	segment := t.nextOverwritten(disk, from*cbt.SegmentBlocks, data) / cbt.SegmentBlocks
	binary.LittleEndian.PutUint64(a[:], uint64(segment))
	allocated := cbt.Allocated(t.disks[disk].NextData)
	for i := range int64(cbt.SegmentBlocks) {
		if block := segment*cbt.SegmentBlocks + i; allocated(block) || t.nextOverwritten(disk, block, block+1) == block {
			a[8+i] = 1
		}
	}
	return a
}

// Sums reads the checksums of a segment as of the moment. The fork must be Tracked.
func (d *Disk) Sums(segment int64, into *cbt.Sums) error {
	return d.f.read(asksSums+d.volume, into[:], segment)
}

// Extent returns the first range from an offset on that may hold data as of the moment; it is empty if there is none. It
// ends with its segment at the latest. The fork must be Tracked.
func (d *Disk) Extent(offset int64) (from, to int64, err error) {
	d.f.writing.Lock()
	defer d.f.writing.Unlock()
	for offset < d.Size() {
		if segment := offset / cbt.SegmentBytes; d.allocation == nil || segment < d.asked || segment > d.allocation.segment() {
			a := new(allocation)
			if err := d.f.read(asksMap+d.volume, a[:], segment); err != nil {
				return 0, 0, err
			}
			if a.segment() < segment {
				return 0, 0, errNonsense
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
