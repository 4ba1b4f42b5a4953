package repair

import (
	"fmt"
	"iter"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
)

const (
	// DiskScrubInterval is the time between two steps of the disk scrub.
	DiskScrubInterval = 250 * time.Millisecond
	// holeBytes is how much of a hole one step covers. Holes are not read.
	holeBytes = 64 << 20
	// maxLostBytes bounds how many bytes a replica may request again at once. It never gets more than it was sent
	// checksums for.
	maxLostBytes = 2 * holeBytes
	// passTime is the target for one pass over all disks. The rest of 30 days is left for resyncs and other
	// interruptions.
	passTime = 25 * 24 * time.Hour
	// maxStepBytes limits the data of one step, which stays in memory until its epoch ends.
	maxStepBytes = 48 << 20
	// idleWait is how long a step waits for an idle guest to end an epoch.
	idleWait = 2 * time.Second
)

// DiskScrub reads the disks at a low rate, to find bad sectors before the guest needs them, and sectors that differ
// from the replica's.
type DiskScrub struct {
	Disks   []initialsync.Disk
	Bytes   int           // per second, or more if passTime requires it
	Elapsed time.Duration // since the last step

	disk int
	at   int64
}

// Resume continues an earlier scrub.
func (d *DiskScrub) Resume(disk int, offset int64) { d.disk, d.at = disk, max(offset, 0) }

func (d *DiskScrub) usualStep() int64 { return int64(d.Bytes) / int64(time.Second/DiskScrubInterval) }

// neededStep returns the share of a pass that is due after Elapsed, in whole blocks.
func (d *DiskScrub) neededStep() int64 {
	var total float64
	for _, disk := range d.Disks {
		total += float64(disk.Size())
	}
	return int64(min(total*d.Elapsed.Seconds()/passTime.Seconds(), maxStepBytes)) &^ (checkpoint.MaxBlockBytes - 1)
}

// Overdue reports whether the epoch that the last step waits for should be ended.
func (d *DiskScrub) Overdue() bool { return d.Elapsed >= idleWait || d.neededStep() > d.usualStep() }

// Next returns the range to read next. n is 0 if there is nothing to read in this step.
func (d *DiskScrub) Next() (disk int, offset, n int64) {
	if d.disk >= len(d.Disks) {
		d.disk, d.at = 0, 0
	}
	file := d.Disks[d.disk]
	if f, ok := file.(initialsync.Fixed); ok && f.Fixed() || d.at >= file.Size() {
		d.disk, d.at = d.disk+1, 0 // a read-only disk can't be sent again anyway
		return 0, 0, 0
	}
	n = max(d.usualStep(), d.neededStep())
	if s, ok := file.(initialsync.Sparse); ok {
		n += min(s.NextData(d.at)-d.at, holeBytes)
	}
	offset, n = d.at, min(n, file.Size()-d.at)
	d.at += n
	return d.disk, offset, n
}

// Samples are ranges of this host's disks, read during the running epoch.
//
// The disk's own worker reads them between the guest's requests. When it reports a sample, every change to that range
// has been reported, and belongs to the running epoch or an earlier one. If the guest does not write there before the
// epoch ends, the sample equals the replica's disk as of that epoch. The checksums follow the epoch on the stream.
type Samples struct {
	running []sample
	allowed int64 // bytes that the replica may report as lost
}

type sample struct {
	piece  checkpoint.DiskWrite // the data that was read
	writes int                  // number of writes in the running epoch at that time
}

// Add records a range that was read when the running epoch had the given number of writes. data is nil for zeros.
func (l *Samples) Add(disk int, offset, n int64, data []byte, writes int) {
	piece := checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Data: data}
	if data == nil {
		piece.Zeros = n
	}
	l.running = append(l.running, sample{piece, writes})
}

// Pending reports whether there are samples that no epoch has taken.
func (l *Samples) Pending() bool { return len(l.running) > 0 }

// Take returns the samples that are valid for an epoch with these writes, because it has not overwritten them since.
func (l *Samples) Take(writes []checkpoint.DiskWrite) []checkpoint.DiskWrite {
	var kept []checkpoint.DiskWrite
	for i := range l.running {
		if k := &l.running[i]; !Written(writes[min(max(k.writes-1, 0), len(writes)):], &k.piece) { // the last write may have grown since
			kept = append(kept, k.piece)
		}
	}
	l.running = nil
	return kept
}

// Forget drops the samples, because no epoch with this host's writes will follow.
func (l *Samples) Forget() { l.running = nil }

// Written reports whether any of the writes touches the range of a piece.
func Written(writes []checkpoint.DiskWrite, piece *checkpoint.DiskWrite) bool {
	for i := range writes {
		if w := &writes[i]; w.Disk == piece.Disk && w.Offset < piece.Offset+piece.Len() && piece.Offset < w.Offset+w.Len() {
			return true
		}
	}
	return false
}

// Compared records that the replica is about to be sent checksums for that many bytes.
func (l *Samples) Compared(bytes int64) { l.allowed = min(l.allowed+bytes, maxLostBytes) }

// Lost checks the ranges that the replica reports as lost, and returns their size. It returns an error if they exceed
// what the replica was asked to compare.
func (l *Samples) Lost(m *checkpoint.BlocksLost, size int64) (bytes int64, err error) {
	for _, r := range m.Ranges {
		if int64(r.Bytes) > size-r.Offset {
			return 0, fmt.Errorf("%w: the replica has lost %d bytes at %d of disk %d", checkpoint.ErrCorrupt, r.Bytes, r.Offset, m.Disk)
		}
		bytes += int64(r.Bytes)
	}
	if bytes > l.allowed {
		return 0, fmt.Errorf("%w: the replica has lost %d bytes of disk %d, more than it was asked about", checkpoint.ErrCorrupt, bytes, m.Disk)
	}
	l.allowed -= bytes
	return bytes, nil
}

// BlockSums yields the checksums of samples that are valid for an epoch. Each message is valid until the next one.
func BlockSums(epoch raftstate.Epoch, pieces []checkpoint.DiskWrite) iter.Seq[*checkpoint.BlockSums] {
	return func(yield func(*checkpoint.BlockSums) bool) {
		m := &checkpoint.BlockSums{Epoch: epoch}
		for _, p := range pieces {
			for at := int64(0); at < p.Len(); {
				sum := checkpoint.BlockSum{Zero: true}
				sum.Offset, sum.Bytes = p.Offset+at, int(min(p.Len()-at, checkpoint.MaxRangeBytes))
				if p.Zeros == 0 {
					sum = checkpoint.SumBlocks(p.Offset+at, p.Data[at:min(at+checkpoint.MaxBlockBytes, p.Len())])
				}
				if len(m.Ranges) == checkpoint.MaxBlockRanges || len(m.Ranges) > 0 && m.Disk != p.Disk {
					if !yield(m) {
						return
					}
					m.Ranges = nil
				}
				m.Disk, m.Ranges = p.Disk, append(m.Ranges, sum)
				at += int64(sum.Bytes)
			}
		}
		if len(m.Ranges) > 0 {
			yield(m)
		}
	}
}
