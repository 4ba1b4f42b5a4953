package store

import (
	"maps"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// recheckInterval is how often one damaged range of each disk is examined again. Reading a bad sector can stall a
// drive.
const recheckInterval = 5 * time.Second

// rechecks cycles through the damaged ranges.
type rechecks struct {
	sync.Mutex
	last time.Time
	turn int
}

// ScrubPosition returns the scrub's last position, in either role.
func (s *Store) ScrubPosition() (disk int, offset int64) {
	var newest cbt.Position
	for i, d := range s.Disks() {
		if p := d.tracker.Position(); p.Time > newest.Time {
			disk, newest = i, p
		}
	}
	return disk, newest.Offset
}

// Scrub verifies and repairs a range of the primary's disk, and computes missing checksums. It calls resend for ranges that
// the replica lacks and that have become readable. It blocks while the disk hangs.
func (s *Store) Scrub(disk int, offset, n int64, resend func(disk int, offset, n int64)) {
	if d := s.writable(disk); d != nil {
		s.scrub(d, offset, n, resend)
	}
}

func (s *Store) scrub(d *Disk, offset, n int64, resend func(disk int, offset, n int64)) map[int64]verdict {
	s.maintain(resend)
	found := s.verify(d, offset, n)
	d.tracker.Advance(offset+n, offset+n == d.Size())
	return found
}

// maintain enables the checksums and rechecks damage, if that is due.
func (s *Store) maintain(resend func(disk int, offset, n int64)) {
	r := &s.rechecks
	if !r.TryLock() {
		return
	}
	defer r.Unlock()
	if time.Since(r.last) < recheckInterval {
		return
	}
	for _, d := range s.Disks() {
		if !d.ReadOnly && !d.tracker.Active() && d.tracker.Enable() == nil {
			d.tracker.Save(s.Base())
		}
		if all := d.Damage(); len(all) > 0 {
			for i := 0; i < len(all) && s.recheck(d, all[(r.turn+i)%len(all)], resend); {
				i++
			}
		}
	}
	r.last, r.turn = time.Now(), r.turn+1
}

// recheck retries a repair, reminds the other host of the damage, and reports whether the damage is gone.
func (s *Store) recheck(d *Disk, damage cbt.Damage, resend func(disk int, offset, n int64)) (gone bool) {
	own := d.content(damage)
	if damage.Kind == cbt.Lost {
		damage.Own = xxh3.Hash(own) // parts may have been overwritten
	}
	if damage.Kind == cbt.Corrupt {
		gone = own != nil && len(s.verify(d, damage.Offset, damage.Bytes)) == 0 || !d.Damaged(damage.Offset, damage.Bytes, cbt.Corrupt)
	} else {
		gone = resolved(damage, own, s.query(d, damage), s.isPrimary.Load())
	}
	if damage.Kind == cbt.Unreadable && own != nil {
		resend(d.number, damage.Offset, damage.Bytes)
	}
	if gone {
		d.tracker.RemoveDamage(damage)
	}
	return gone
}

// scrubCompared scrubs the ranges that a replica has compared, and resolves their differences. It returns those that
// the primary should overwrite.
func (s *Store) scrubCompared(d *Disk, sums []checkpoint.BlockSum, differences []cbt.Damage) (overwrite []checkpoint.BlockRange) {
	found := map[int64]verdict{}
	for i := 0; i < len(sums); {
		from, end := sums[i].Offset, sums[i].Offset
		for ; i < len(sums) && sums[i].Offset == end; i++ {
			end += int64(sums[i].Bytes)
		}
		maps.Copy(found, s.scrub(d, from, end-from, func(int, int64, int64) {}))
	}
	for _, diff := range differences {
		first, end := cbt.Blocks(diff.Offset, diff.Bytes)
		v, corrupt := found[first]
		if !corrupt {
			v, corrupt = found[end-1]
		}
		switch {
		case corrupt && v == noReply, d.Damaged(diff.Offset, diff.Bytes, cbt.Lost):
			overwrite = append(overwrite, rangeOf(diff))
		case corrupt, len(d.Damage()) == cbt.MaxDamage:
		default: // check again: a repair may have intervened, or the primary has mistaken unsynced data for a hole
			own := d.content(diff)
			if xxh3.Hash(own) != diff.Other && !resolved(diff, own, s.query(d, diff), false) {
				s.report(d, diff)
			}
		}
	}
	return overwrite[:min(len(overwrite), checkpoint.MaxBlockRanges)]
}
