package backupstore

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// baseline returns the name and the checksums of the image that a disk's backup builds on; nothing for a full backup.
func (s *Set) baseline(number int) (name string, sums cbt.Baseline) {
	d, err := s.disk(number, 0, 0)
	if err != nil || !d.incremental() {
		return "", nil
	}
	if s.packed {
		return d.base.name, d.packer.baseline
	}
	return d.writer.base.images[0].name, tolerant(d.writer.base.SegmentSums)
}

// SegmentSums is a cbt.Baseline.
func (c *Chain) SegmentSums(segment int64, into *cbt.Sums) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, err := c.sums(int(segment))
	if clear(into[:]); t != nil {
		copy(into[:], t[ClusterBytes:])
	}
	return err
}

// tolerant makes unreadable checksums match no block, so that all of their segment is copied.
func tolerant(baseline cbt.Baseline) cbt.Baseline {
	return func(segment int64, into *cbt.Sums) error {
		if baseline(segment, into) != nil {
			for i := range into {
				into[i] = 0xff
			}
		}
		return nil
	}
}

// TakeTracked is Take for the disk of a stopped guest, with its changed block tracking. It returns the number of blocks
// that contradict their checksum. Any damage fails the backup: only a running guest can be repaired.
func (s *Set) TakeTracked(ctx context.Context, number int, disk Source, progress func(at int64)) (mismatches int64, err error) {
	from, _ := disk.(Raw)
	if from.Local() == nil || s.raw {
		return 0, s.Take(ctx, number, disk, progress)
	}
	if err := s.Resize(number, from.Size()); err != nil {
		return 0, err
	}
	_, baseline := s.baseline(number)
	if mismatches, err = from.CopyTracked(ctx, baseline, imageTarget{s, number, progress}); err == nil {
		progress(from.Size())
		_, err = s.Finish(number)
	}
	return mismatches, err
}

// CopyTracked copies what may differ from a baseline, of a stopped guest's local disk. Its results are those of
// TakeTracked.
func (r Raw) CopyTracked(ctx context.Context, baseline cbt.Baseline, to cbt.Target) (mismatches int64, err error) {
	stamp := r.stamp() // from before reading, so that any write meanwhile voids the cache
	tracker := cbt.OpenIdle(r.File.Name(), stamp)
	defer tracker.Close(stamp)
	_ = tracker.Enable() // without it all data is read
	pass := tracker.NewPass(r.Tracked(), baseline == nil || tracker.CompareDue(time.Now()))
	defer pass.Close()
	pass.Repair = tracker.RecordCorrupt
	if err = pass.Plan(ctx, baseline); err == nil {
		err = pass.Copy(ctx, r, to)
	}
	if damage := tracker.Damage(); err == nil && len(damage) > 0 {
		err = fmt.Errorf("%s is damaged (%v): start the guest, and back it up while it runs", r.File.Name(), damage[0])
	}
	return pass.Mismatches, err
}

func (r Raw) stamp() cbt.Stamp {
	var writes *blockdev.WriteCounter
	if device, _ := blockdev.Find(r.File.Name()); device != nil {
		writes = device.WriteCounter()
		defer writes.Close()
	}
	return cbt.StampOf(r.Local(), writes)
}

// Tracked returns the disk for a cbt.Pass.
func (r Raw) Tracked() cbt.Disk { return trackedDisk{r} }

type trackedDisk struct{ Raw }

func (d trackedDisk) NextData(offset int64) int64 {
	at, _ := d.Raw.NextData(offset) // 0 after an error, so the block is read
	return max(at, offset)
}

// imageTarget is a cbt.Target, and a cbt.SummedTarget.
type imageTarget struct {
	set      *Set
	disk     int
	progress func(at int64)
}

func (t imageTarget) Data(data []byte, offset int64) error { return t.SummedData(data, offset, nil) }

func (t imageTarget) SummedData(data []byte, offset int64, sums []cbt.Sum) error {
	t.progress(offset)
	return t.set.write(t.disk, data, offset, sums)
}

func (t imageTarget) Zeros(offset, n int64) error { return t.set.Zero(t.disk, offset, n) }
