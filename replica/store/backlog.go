package store

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

const (
	// backlogTime is how long the disks may need to catch up with the committed writes. A failover waits for that.
	backlogTime = 500 * time.Millisecond
	// seekCost is what each write costs in addition to its bytes.
	seekCost = 32 << 10
	// The limits of a window. The lowest keeps batches large enough for storage with slow flushes.
	minWindow     = 4 << 20
	initialWindow = 16 << 20
	maxWindow     = 1 << 30
)

// window limits a replica's backlog to what its disks were measured to write and flush in backlogTime. While it is
// full, no epoch with writes is acknowledged, which throttles the guest. All amounts are in the unit of costOf.
type window struct {
	size    int64
	used    int64         // committed, and not flushed to the disks
	applied int64         // the part of used that only waits for the flush
	busy    time.Duration // spent on applied
	// suspended is set while a discard is carried out in steps. That can take longer than the primary waits for an
	// acknowledgement.
	suspended bool
}

func costOf(writes []checkpoint.DiskWrite) (cost int64) {
	for i := range writes {
		cost += seekCost + int64(len(writes[i].Data))
	}
	return cost
}

func (w *window) full() bool { return w.used >= w.size && !w.suspended }

// wrote records an applied epoch, and reports whether the disks should be flushed now. That is always so before an idle
// worker would leave the window full.
func (w *window) wrote(cost int64, took time.Duration) (flush bool) {
	w.applied, w.busy, w.suspended = w.applied+cost, w.busy+took, false
	return w.applied >= w.size/2
}

// flushed frees what was applied, and adapts the size unless the batch is too small to measure throughput.
func (w *window) flushed(took time.Duration) {
	if w.applied >= minWindow/2 {
		measured := float64(w.applied) * float64(backlogTime) / float64(max(w.busy+took, 1))
		w.size = max(int64(min(measured, float64(2*w.size), maxWindow)), w.size/4, minWindow)
	}
	w.used, w.applied, w.busy = w.used-w.applied, 0, 0
}

// throttles reports whether an epoch must wait for the disks. Lack of disk space has its own limit, diskFullTimeout.
// The caller holds w.mu.
func (w *worker) throttles(writes []checkpoint.DiskWrite) bool {
	if w.direct {
		return w.directBytes > maxDirectBytes
	}
	return len(writes) > 0 && w.window.full() && w.space.blocked == nil
}

// applyEpoch writes a journalled epoch to the disks, and reports whether they should be flushed.
func (w *worker) applyEpoch(writes []checkpoint.DiskWrite) (flush bool, err error) {
	began := time.Now()
	err = w.apply(writes)
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.window.wrote(costOf(writes), time.Since(began)) || w.applied >= syncBytes, err
}

// suspendWindow leaves only the journal's size as a limit, until the current epoch is applied.
func (w *worker) suspendWindow() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.window.suspended = len(w.backlog) > 0
	w.unthrottled.Broadcast()
}

// expect announces writes, so that they share one fsync of the write-intent bitmap.
func expect(disks []file, writes []checkpoint.DiskWrite) {
	for i := range writes {
		if d := openDisk(disks, int(writes[i].Disk)); d != nil {
			d.changes.Expect(d.number, writes[i].Offset, writes[i].Len())
		}
	}
}

// Expect does the same for a write that the guest has queued.
func (f Watched) Expect(offset, n int64) {
	if d, ok := f.file.(*Disk); ok {
		d.changes.Expect(d.number, offset, n)
	}
}
