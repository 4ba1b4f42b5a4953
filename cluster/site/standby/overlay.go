package standby

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
)

// scanBlocks is how many blocks are read at once.
const scanBlocks = 16

// overlay holds what an update changes of one disk.
type overlay struct {
	Disk
	data *os.File
	sums sumsFile
	base sumsFile // nil if the overlay replaces the disk
	// resumed is true if data has blocks of an interrupted update, and seed may fill it. Both are
	// scanned segment by segment, when the sender asks for checksums.
	resumed bool
	seed    Seed

	written, failed atomic.Bool

	scanning sync.Mutex
	scanned  map[int64]bool // segments

	mu        sync.Mutex
	entered   cbt.Bitmap // the blocks that may have an entry in sums
	writeback durable.Writeback
}

func (o *overlay) replaces() bool { return o.base.File == nil }
func (o *overlay) changes() bool  { return o.replaces() || o.written.Load() }

func (o *overlay) close() {
	o.data.Close()
	o.sums.Close()
	o.base.Close()
}

// blocks returns the blocks of a range, which must consist of whole ones.
func (o *overlay) blocks(offset, n int64) (first, end int64, err error) {
	if offset < 0 || n <= 0 || n > o.Bytes-offset || offset%cbt.BlockBytes != 0 || n%cbt.BlockBytes != 0 && offset+n != o.Bytes {
		return 0, 0, fmt.Errorf("%d bytes at %d are not whole blocks of %s", n, offset, o.Name)
	}
	first, end = cbt.Blocks(offset, n)
	return first, end, nil
}

// bytes is the inverse of blocks.
func (d Disk) bytes(first, end int64) (offset, n int64) {
	return first * cbt.BlockBytes, min(end*cbt.BlockBytes, d.Bytes) - first*cbt.BlockBytes
}

func (o *overlay) enter(first int64, sums []byte) error {
	o.written.Store(true)
	o.mu.Lock()
	o.entered.Add(first, first+int64(len(sums)/cbt.SumBytes))
	o.mu.Unlock()
	return o.sums.write(first, sums)
}

// sumsOf returns the entries for some blocks.
func sumsOf(data []byte) (sums []byte) {
	for block := range slices.Chunk(data, cbt.BlockBytes) {
		sum := cmp.Or(cbt.SumOf(block), zeroed)
		sums = append(sums, sum[:]...)
	}
	return sums
}

func (o *overlay) write(data []byte, offset int64, sum cbt.Sum) error {
	first, end, err := o.blocks(offset, int64(len(data)))
	if err != nil {
		return err
	}
	if blockfile.IsZero(data) {
		return o.zero(offset, int64(len(data)))
	}
	if _, err := o.data.WriteAt(data, offset); err != nil {
		return err
	}
	sums := sum[:]
	if sum == (cbt.Sum{}) || sum == zeroed || end > first+1 {
		sums = sumsOf(data)
	}
	if err := o.enter(first, sums); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writeback.Wrote(o.data, len(data))
}

// zero costs as much as the range had data, because a comparison of checksums sends all holes of a disk.
func (o *overlay) zero(offset, n int64) error {
	first, end, err := o.blocks(offset, n)
	if err != nil {
		return err
	}
	if o.resumed || o.seed != nil {
		if err := zeroRange(o.data, offset, n); err != nil {
			return err
		}
	}
	var blocks cbt.Bitmap
	o.mu.Lock()
	for block := range o.entered.Within(first, end) {
		blocks.Add(block, block+1)
	}
	o.mu.Unlock()
	sums := new(cbt.Sums)
	for segment := range o.base.segments(first, end) {
		if err := o.base.read(segment*cbt.SegmentBlocks, sums[:]); err != nil {
			return err
		}
		for from, until := range runs(segment, sums, hasData) {
			blocks.Add(max(from, first), min(until, end))
		}
	}
	for from, until := range blocks.Runs(cbt.SegmentBlocks) {
		at, bytes := o.bytes(from, until)
		if err := cmp.Or(zeroRange(o.data, at, bytes), o.enter(from, slices.Repeat(zeroed[:], int(until-from)))); err != nil {
			return err
		}
	}
	return nil
}

// current returns the checksums of a segment with the overlay applied.
func (o *overlay) current(segment int64, into *cbt.Sums) error {
	if segment < 0 || segment > (o.Bytes-1)/cbt.SegmentBytes {
		return ErrNoSegment
	}
	first, changed := segment*cbt.SegmentBlocks, new(cbt.Sums)
	if err := cmp.Or(o.scan(segment), o.base.read(first, into[:]), o.sums.read(first, changed[:])); err != nil {
		return err
	}
	for block := first; block < first+cbt.SegmentBlocks; block++ {
		if *into.At(block) = cmp.Or(*changed.At(block), *into.At(block)); *into.At(block) == zeroed {
			*into.At(block) = cbt.Sum{}
		}
	}
	return nil
}

// scan enters the blocks of a segment that were not written by this update, once.
func (o *overlay) scan(segment int64) error {
	o.scanning.Lock()
	defer o.scanning.Unlock()
	if o.scanned[segment] || !o.resumed && o.seed == nil {
		return nil
	}
	o.scanned[segment] = true
	found := allocated(backupstore.Raw{File: o.data, Bytes: o.Bytes}, segment, o.Bytes)
	if found.Count() == 0 && o.seed != nil {
		var err error
		if found, err = o.copySeed(segment); err != nil {
			return err
		}
	}
	buf := make([]byte, scanBlocks*cbt.BlockBytes)
	for first, end := range found.Runs(scanBlocks) {
		offset, n := o.bytes(first, end)
		if _, err := o.data.ReadAt(buf[:n], offset); err != nil {
			return err
		}
		sums := sumsOf(buf[:n])
		for block := first; block < end; block++ {
			if sum := sums[(block-first)*cbt.SumBytes:][:cbt.SumBytes]; cbt.Sum(sum) == zeroed {
				clear(sum) // it may be a hole, so the disk's block counts
				at, bytes := o.bytes(block, block+1)
				_ = blockfile.Zero(o.data, at, bytes, true) // this only saves space
			}
		}
		if err := o.enter(first, sums); err != nil {
			return err
		}
	}
	return nil
}

// allocated returns the blocks of a segment that may have data, below a limit in bytes.
func allocated(disk backupstore.Source, segment, limit int64) *cbt.Bitmap {
	var found cbt.Bitmap
	end := min((segment+1)*cbt.SegmentBytes, limit, disk.Size())
	for at := segment * cbt.SegmentBytes; at < end; {
		next, _ := disk.NextData(at) // 0 after an error
		if at = max(at, next); at < end {
			n := min(scanBlocks*cbt.BlockBytes-at%cbt.BlockBytes, end-at) // DataUntil would scan the rest of a large file
			found.Add(cbt.Blocks(at, n))
			at += n
		}
	}
	return &found
}

// copySeed returns the blocks that it has copied. A seed that can't be read only means that more is sent.
func (o *overlay) copySeed(segment int64) (*cbt.Bitmap, error) {
	seed, release, err := o.seed()
	if err != nil {
		return new(cbt.Bitmap), nil
	}
	defer func() { _ = release() }() // it was only read
	found := allocated(seed, segment, o.Bytes)
	for first, end := range found.Runs(scanBlocks) {
		offset, n := Disk{Bytes: min(seed.Size(), o.Bytes)}.bytes(first, end)
		if raw, _ := seed.(backupstore.Raw); raw.Local() != nil {
			err = reflink.CopyRange(o.data, offset, raw.Local(), offset, n)
		} else {
			_, err = io.Copy(io.NewOffsetWriter(o.data, offset), io.NewSectionReader(seed, offset, n))
		}
		if durable.IsNoSpace(err) {
			return nil, err
		}
	}
	return found, nil
}

// seal makes the overlay durable.
func (o *overlay) seal() error {
	if o.failed.Load() {
		return errors.New("a part of the update has failed")
	}
	if !o.changes() {
		return nil
	}
	return cmp.Or(o.dropUnentered(), o.data.Sync(), o.sums.Sync())
}

// dropUnentered removes what an interrupted update has left where this one has neither looked nor written, if the overlay
// becomes the disk.
func (o *overlay) dropUnentered() error {
	if !o.replaces() || !o.resumed {
		return nil
	}
	_, blocks := cbt.Blocks(0, o.Bytes)
	for first, end := range o.entered.Gaps(0, blocks) {
		offset, n := o.bytes(first, end)
		if err := zeroRange(o.data, offset, n); err != nil {
			return err
		}
	}
	return nil
}
