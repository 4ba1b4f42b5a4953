package nbdexport

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// byteRange is a part of a disk.
type byteRange struct{ Offset, Bytes int64 }

// noSegment is the segment number that follows the last segment.
const noSegment = math.MaxInt64

// checksums iterates over a disk's checksums. next reads the segments in ascending order, and may skip those that are
// all zeros.
type checksums struct {
	blocks int64
	next   func(into *cbt.Sums) (segment int64, err error)
}

// noChecksums are those of a disk that did not exist.
var noChecksums = checksums{next: func(*cbt.Sums) (int64, error) { return noSegment, nil }}

// sparseChecksums reads the checksums of the segments that have data.
func sparseChecksums(size int64, nextData func(int64) (int64, error), read cbt.Baseline) checksums {
	var offset int64
	_, blocks := cbt.Blocks(0, size)
	return checksums{blocks, func(into *cbt.Sums) (int64, error) {
		data, err := nextData(offset)
		if err != nil || data >= size {
			return noSegment, err
		}
		segment := data / cbt.SegmentBytes
		offset = (segment + 1) * cbt.SegmentBytes
		return segment, read(segment, into)
	}}
}

func (d Disk) checksums() checksums {
	t := d.tracking()
	return sparseChecksums(d.Size, func(offset int64) (int64, error) {
		from, _, err := t.Extent(offset)
		return from, err
	}, t.Sums)
}

// changedRanges returns the ranges in which a disk differs from earlier checksums or extends beyond them. It writes the
// current checksums to save.
func changedRanges(ctx context.Context, d Disk, earlier checksums, save io.Writer) (changed []byteRange, err error) {
	add := func(first, end int64) {
		r := byteRange{first * cbt.BlockBytes, min(end*cbt.BlockBytes, d.Size) - first*cbt.BlockBytes}
		if last := len(changed) - 1; last >= 0 && changed[last].Offset+changed[last].Bytes == r.Offset {
			changed[last].Bytes += r.Bytes
		} else {
			changed = append(changed, r)
		}
	}
	current := d.checksums()
	now, before := cursor{checksums: saving(current, save)}, cursor{checksums: earlier}
	// Read the earlier checksums to their end, where corruption may be detected.
	for segment := int64(-1); ; {
		if err := cmp.Or(context.Cause(ctx), now.pass(segment)); err != nil {
			return nil, err
		}
		if err := before.pass(segment); err != nil {
			return nil, fmt.Errorf("read the previous checksums: %w", err)
		}
		if segment = min(now.segment, before.segment); segment == noSegment {
			break
		}
		for block := segment * cbt.SegmentBlocks; block < min((segment+1)*cbt.SegmentBlocks, current.blocks, earlier.blocks); block++ {
			if now.at(block) != before.at(block) {
				add(block, block+1)
			}
		}
	}
	if earlier.blocks < current.blocks {
		add(earlier.blocks, current.blocks)
	}
	return changed, nil
}

// cursor holds one segment of checksums.
type cursor struct {
	checksums
	segment int64
	sums    cbt.Sums
}

// pass advances the cursor if it is at segment. -1 moves it to the first segment.
func (c *cursor) pass(segment int64) (err error) {
	if segment < 0 || c.segment == segment {
		c.segment, err = c.next(&c.sums)
	}
	return err
}

func (c *cursor) at(block int64) cbt.Sum {
	if block/cbt.SegmentBlocks != c.segment {
		return cbt.Sum{}
	}
	return *c.sums.At(block)
}

// untracked is the Tracking for a replica that runs an older version. It reports no holes, and reads the whole disk.
type untracked struct{ Disk }

func (d untracked) Extent(offset int64) (from, to int64, err error) {
	return min(offset, d.Size), d.Size, nil
}

func (d untracked) Sums(segment int64, into *cbt.Sums) error {
	clear(into[:])
	buf := make([]byte, maxRead)
	for at, end := segment*cbt.SegmentBytes, min((segment+1)*cbt.SegmentBytes, d.Size); at < end; {
		data := buf[:min(maxRead, end-at)]
		if _, err := d.ReadAt(data, at); err != nil {
			return err
		}
		for block := range slices.Chunk(data, cbt.BlockBytes) {
			*into.At(at / cbt.BlockBytes) = cbt.SumOf(block)
			at += cbt.BlockBytes
		}
	}
	return nil
}
