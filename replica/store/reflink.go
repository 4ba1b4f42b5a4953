package store

import (
	"context"
	"fmt"
	"math"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// cloneLag is the lag of the journal from which cloning slows down.
const cloneLag = 100 * time.Millisecond

// Cloner makes the targets of a backup share blocks with the disks.
type Cloner interface {
	// Identify returns an error unless the Cloner's source for a disk is the file with this inode.
	Identify(disk int, inode uint64) error
	// Clone clones a short piece at the start of [offset, end), and returns where to continue. Writes may wait for it.
	Clone(disk int, offset, end int64) (next int64, err error)
}

// reflinkBackup clones the disks while writes continue, and then clones what was written meanwhile. The last round
// follows the point in time: blocks that are overwritten before their turn are saved, and sent as data. It therefore
// finishes at any write rate.
type reflinkBackup struct {
	*backup
	promotion *time.Time   // Store.promoting at the start
	written   []cbt.Bitmap // by disk number, since takeWritten; guarded by the gate
}

func (b *backup) reflink(disks []*Disk, to []Target) error {
	r := &reflinkBackup{backup: b, promotion: b.s.promoting.Load(), written: make([]cbt.Bitmap, len(disks))}
	sizes := sizesOf(disks)
	defer b.s.gate.observe(func(disk int, offset, n int64) {
		if disk < len(sizes) { // the daemon discards the backup if a disk is added or grows
			r.written[disk].Add(cbt.Blocks(offset, min(n, sizes[disk]-offset)))
		}
	})()
	for i, disk := range disks {
		if to[i] == nil {
			continue
		}
		if err := r.addDisk(disk, sizes[i], to[i]); err != nil {
			return err
		}
	}
	for _, step := range []func() error{r.cloneAll, r.catchUp, b.Before, b.awaitCommitted, r.setPointInTime, r.cloneRest, b.markSuspect, b.finish} {
		if step == nil {
			continue
		}
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (r *reflinkBackup) addDisk(disk *Disk, size int64, to Target) error {
	info, err := disk.file.Stat()
	if err != nil {
		return err
	}
	if err := r.Cloner.Identify(disk.number, info.Sys().(*syscall.Stat_t).Ino); err != nil {
		return err
	}
	r.disks, r.all = append(r.disks, &diskBackup{Target: to, b: r.backup, view: r.newView(disk, size, nil)}), r.all+size
	return to.Truncate(size)
}

func (r *reflinkBackup) takeWritten() (written []cbt.Bitmap) {
	r.s.gate.mu.Lock()
	defer r.s.gate.mu.Unlock()
	written, r.written = r.written, make([]cbt.Bitmap, len(r.written))
	return written
}

// clone clones the blocks [first, end). It begins no piece once a failover needs the disks.
func (r *reflinkBackup) clone(p *DiskView, first, end int64) error {
	for at, to := first*cbt.BlockBytes, min(end*cbt.BlockBytes, p.size); at < to && r.ctx.Err() == nil; {
		if r.s.Lag() > cloneLag { // the journal must not fill up
			throttle.Sleep(r.ctx, cloneLag/5)
		}
		if since := r.s.promoting.Load(); since != nil && since != r.promotion {
			return errFailover
		}
		next, err := r.Cloner.Clone(p.disk.number, at, to)
		if err != nil {
			return fmt.Errorf("clone disk %d: %w", p.disk.number, err)
		}
		r.done, at = min(r.done+next-at, r.all), next
		r.advance(0)
	}
	return context.Cause(r.ctx)
}

func (r *reflinkBackup) cloneAll() error {
	for _, d := range r.disks {
		if err := r.clone(d.view, 0, d.view.size/cbt.BlockBytes+1); err != nil {
			return err
		}
	}
	return nil
}

// catchUp clones what was written until the rest can be saved in memory, or a round fails to halve it.
func (r *reflinkBackup) catchUp() error {
	for before := int64(math.MaxInt64); ; {
		var count int64
		r.s.gate.mu.Lock()
		for i := range r.written {
			count += r.written[i].Count()
		}
		r.s.gate.mu.Unlock()
		if count <= memorySlots || count > before/2 {
			return nil
		}
		written := r.takeWritten()
		for _, d := range r.disks {
			for first, end := range written[d.view.disk.number].Runs(cbt.SegmentBlocks) {
				if err := r.clone(d.view, first, end); err != nil {
					return err
				}
			}
		}
		before = count
	}
}

func (r *reflinkBackup) setPointInTime() error {
	needed := r.takeWritten()
	return r.setPointInTimeWith(func(d *diskBackup) *cbt.Bitmap {
		number := d.view.disk.number
		r.s.gate.mu.Lock()
		defer r.s.gate.mu.Unlock()
		recent := r.written[number]
		r.written[number], d.view.needed = cbt.Bitmap{}, &needed[number]
		for first, end := range recent.Runs(cbt.SegmentBlocks) {
			d.view.needed.Add(first, end)
		}
		return &recent
	})
}

func (r *reflinkBackup) cloneRest() error {
	buf := make([]byte, cbt.BlockBytes)
	for _, d := range r.disks {
		for first, end := range d.view.needed.Runs(cbt.SegmentBlocks) {
			if err := r.clone(d.view, first, end); err != nil {
				return err
			}
			for block := first; block < end; block++ {
				data := buf[:d.view.length(block)]
				saved, err := d.view.overlay(data, block*cbt.BlockBytes)
				if saved && err == nil {
					err = d.Target.Data(data, block*cbt.BlockBytes)
				}
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}
