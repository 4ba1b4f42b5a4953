package store

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

const (
	// sectorBytes is the unit in which reads through the page cache fail.
	sectorBytes = 4096
	// maxUnreadable is how many ranges of a disk a resync may skip. With more, the whole disk may be offline, and its
	// replica must not count as current.
	maxUnreadable = 16
)

// Salvage prepares a range that a resync is about to copy. It repairs what it can from the replica, and returns the parts
// that must not be copied. Unless a read has failed there, it reads only blocks that have a checksum.
func (s *Store) Salvage(disk int, offset, n int64, readFailed bool) (skip []checkpoint.BlockRange, err error) {
	d := s.writable(disk)
	if d == nil {
		return nil, nil
	}
	for block, end := cbt.Blocks(offset, n); block < end; block++ {
		r := d.blockRange(block)
		want, known := d.tracker.Checksum(block)
		if readFailed && d.content(r) == nil {
			if known && s.repair(d, block, nil, want) == useOther {
				skip = append(skip, rangeOf(r))
				continue
			}
			bad, err := s.giveUpSectors(d, r)
			if skip = append(skip, bad...); err != nil {
				return nil, err
			}
		} else if known {
			v, corrupt := s.verify(d, r.Offset, r.Bytes)[block]
			if corrupt && v == noReply {
				return nil, fmt.Errorf("the block at offset %d does not match its checksum, and the replica did not report whether its copy does", r.Offset)
			}
			if corrupt && v == useOther { // also if it could not be written here
				skip = append(skip, rangeOf(r))
			}
		}
	}
	for _, c := range d.Damage() {
		if c.Kind == cbt.Conflict && c.Overlaps(offset, n) && sameConflict(c, d.content(c), s.query(d, c)) {
			skip = append(skip, rangeOf(c))
		}
	}
	return skip, nil
}

// giveUpSectors lists the unreadable parts of a block as damage on both hosts. Neither copy is overwritten.
func (s *Store) giveUpSectors(d *Disk, block cbt.Damage) (bad []checkpoint.BlockRange, err error) {
	for at, end := block.Offset, block.Offset+block.Bytes; at < end; at += sectorBytes {
		run := cbt.Damage{Offset: at, Kind: cbt.Unreadable}
		for ; at < end && d.content(cbt.Damage{Offset: at, Bytes: min(sectorBytes, end-at)}) == nil; at += sectorBytes {
			run.Bytes = min(at+sectorBytes, end) - run.Offset
		}
		if run.Bytes == 0 {
			continue
		}
		if run.Bytes == block.Bytes && d.unreadableBeyond(run.Offset) {
			return nil, fmt.Errorf("more than a few sectors are unreadable from offset %d on: check the storage", run.Offset)
		}
		if len(slices.DeleteFunc(d.Damage(), func(o cbt.Damage) bool { return o.Kind != cbt.Unreadable || o.Offset == run.Offset })) < maxUnreadable {
			s.report(d, run)
		}
		if !slices.Contains(d.Damage(), run) {
			return nil, fmt.Errorf("too many ranges are unreadable, the last at offset %d: repair the storage, or restore a backup", run.Offset)
		}
		if s.query(d, run) == nil {
			return nil, fmt.Errorf("%v, and the replica does not confirm that it lacks them", run)
		}
		bad = append(bad, rangeOf(run))
	}
	return bad, nil
}

// unreadableBeyond probes data well past an offset, to tell a disk that is offline from bad sectors.
func (d *Disk) unreadableBeyond(offset int64) bool {
	return d.content(cbt.Damage{Offset: d.NextData(offset+maxUnreadable*cbt.BlockBytes) % d.Size(), Bytes: 1}) == nil
}
