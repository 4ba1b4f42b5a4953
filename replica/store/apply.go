package store

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/checkpoint"
)

// parallelWrites is how many direct writes of a replica are in flight.
const parallelWrites = 16

// applyWrites has the effect of performing the writes in order. It returns their cost in bytes, and calls pause during
// long discards.
func applyWrites(disks []file, writes []checkpoint.DiskWrite, pause func() error) (bytes int64, err error) {
	for len(writes) > 0 && err == nil {
		var cost int64
		n := max(independent(disks, writes), 1)
		if n > 1 {
			cost, err = applyInParallel(disks, writes[:n])
		} else {
			cost, err = applyWrite(disks, &writes[0], pause)
		}
		bytes, writes = bytes+cost, writes[n:]
	}
	return bytes, err
}

// independent counts the leading writes that can use direct I/O and don't overlap.
func independent(disks []file, writes []checkpoint.DiskWrite) (n int) {
	for ; n < min(len(writes), parallelWrites); n++ {
		w := &writes[n]
		overlaps := func(o checkpoint.DiskWrite) bool {
			return o.Disk == w.Disk && o.Offset < w.Offset+w.Len() && w.Offset < o.Offset+o.Len()
		}
		if d := openDisk(disks, int(w.Disk)); d == nil || !d.direct.suits(w.Data, w.Offset) || slices.ContainsFunc(writes[:n], overlaps) {
			break
		}
	}
	return n
}

func applyInParallel(disks []file, writes []checkpoint.DiskWrite) (bytes int64, err error) {
	var all sync.WaitGroup
	errs := make([]error, len(writes))
	for i := range writes {
		bytes += writes[i].Len()
		batch := &openDisk(disks, int(writes[i].Disk)).direct.batch
		batch.Store(true)
		defer batch.Store(false)
		all.Go(func() { _, errs[i] = applyWrite(disks, &writes[i], nil) })
	}
	all.Wait()
	return bytes, cmp.Or(errs...)
}

func applyWrite(disks []file, w *checkpoint.DiskWrite, pause func() error) (cost int64, err error) {
	switch {
	case !fits(disks, w):
		return 0, fmt.Errorf("write of %d bytes at %d of disk %d, which is not there", w.Len(), w.Offset, w.Disk)
	case w.Zeros > 0:
		cost, err = zero(disks[w.Disk], w, pause)
		cost += zeroCost
	default:
		_, err = disks[w.Disk].WriteAt(w.Data, w.Offset)
		cost = w.Len()
	}
	if err != nil {
		err = fmt.Errorf("write %d bytes at %d of disk %d: %w", w.Len(), w.Offset, w.Disk, err)
	}
	return cost, err
}

// openDisk returns the Disk behind one of the worker's files, or nil.
func openDisk(disks []file, number int) (d *Disk) {
	if number < len(disks) {
		watched, _ := disks[number].(Watched)
		d, _ = watched.file.(*Disk)
	}
	return d
}
