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
	// DiskScrubEvery is how often some of a disk is read.
	DiskScrubEvery = 250 * time.Millisecond
	// holeBytes is how much of a hole is gone through at a time: it is not read.
	holeBytes = 64 << 20
	// lostMost bounds how many bytes a replica may ask for again at once. It is never given more than it was sent sums of.
	lostMost = 2 * holeBytes
	// passTime is the goal for a pass over all disks. The rest of 30 days is for resyncs and other interruptions.
	passTime = 25 * 24 * time.Hour
	// maxStepBytes limits the data of one step, which stays in memory until its epoch ends.
	maxStepBytes = 48 << 20
	// idleWait is how long a step waits for an idle guest to end an epoch.
	idleWait = 2 * time.Second
)

// DiskScrub goes through the disks at a low rate: a sector that has gone bad is found before the guest needs it, and so is one that holds something else
// than the replica's.
type DiskScrub struct {
	Disks   []initialsync.Disk
	Bytes   int           // a second, or more if passTime needs it
	Elapsed time.Duration // since the last step

	disk int
	at   int64
}

// Resume continues an earlier scrub.
func (d *DiskScrub) Resume(disk int, offset int64) { d.disk, d.at = disk, max(offset, 0) }

func (d *DiskScrub) usualStep() int64 { return int64(d.Bytes) / int64(time.Second/DiskScrubEvery) }

// neededStep is the share of a pass that is due after Elapsed, in whole blocks.
func (d *DiskScrub) neededStep() int64 {
	var total float64
	for _, disk := range d.Disks {
		total += float64(disk.Size())
	}
	return int64(min(total*d.Elapsed.Seconds()/passTime.Seconds(), maxStepBytes)) &^ (checkpoint.MaxBlockBytes - 1)
}

// Overdue reports whether the epoch that the last step waits for should be ended.
func (d *DiskScrub) Overdue() bool { return d.Elapsed >= idleWait || d.neededStep() > d.usualStep() }

// Next returns the range that is read next; n is 0 where there is nothing to read yet.
func (d *DiskScrub) Next() (disk int, offset, n int64) {
	if d.disk >= len(d.Disks) {
		d.disk, d.at = 0, 0
	}
	file := d.Disks[d.disk]
	if f, ok := file.(initialsync.Fixed); ok && f.Fixed() || d.at >= file.Size() {
		d.disk, d.at = d.disk+1, 0 // what nobody writes can't be sent again, either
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

// Looks are pieces of this host's disks as they were at a moment of the running epoch.
//
// The disk's own worker reads them, between the guest's requests: at the moment at which it reports a piece, all that was changed there has been reported
// and belongs to the running epoch or an earlier one. What the guest does not write there until the epoch ends is what the replica's disk holds as of that
// epoch. The sums follow it on the stream.
type Looks struct {
	running []look
	allowed int64 // bytes that the replica may say it has lost
}

type look struct {
	piece  checkpoint.DiskWrite // though nothing was written
	writes int                  // that the running epoch had by then
}

// Add takes a piece that was read when the running epoch had so many writes. Data is nil where it holds zeros.
func (l *Looks) Add(disk int, offset, n int64, data []byte, writes int) {
	piece := checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Data: data}
	if data == nil {
		piece.Zeros = n
	}
	l.running = append(l.running, look{piece, writes})
}

// Pending reports that there are pieces which no epoch has taken.
func (l *Looks) Pending() bool { return len(l.running) > 0 }

// Take returns the pieces that hold for an epoch with these writes: what it has not written since.
func (l *Looks) Take(writes []checkpoint.DiskWrite) []checkpoint.DiskWrite {
	var kept []checkpoint.DiskWrite
	for i := range l.running {
		if k := &l.running[i]; !Written(writes[min(max(k.writes-1, 0), len(writes)):], &k.piece) { // the last write may have grown since
			kept = append(kept, k.piece)
		}
	}
	l.running = nil
	return kept
}

// Forget drops the pieces: no epoch with this host's writes follows.
func (l *Looks) Forget() { l.running = nil }

// Written reports whether any of the writes touches the range of a piece.
func Written(writes []checkpoint.DiskWrite, piece *checkpoint.DiskWrite) bool {
	for i := range writes {
		if w := &writes[i]; w.Disk == piece.Disk && w.Offset < piece.Offset+piece.Len() && piece.Offset < w.Offset+w.Len() {
			return true
		}
	}
	return false
}

// Compared says that the replica is about to be sent sums of so many bytes.
func (l *Looks) Compared(bytes int64) { l.allowed = min(l.allowed+bytes, lostMost) }

// Lost takes what the replica has lost of a disk, and returns how many bytes that are. A replica that loses more than it was asked about is an error.
func (l *Looks) Lost(m *checkpoint.BlocksLost, size int64) (bytes int64, err error) {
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

// BlockSums sums up pieces of disks that hold for an epoch. A message is good until the next one.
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
