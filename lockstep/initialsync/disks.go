package initialsync

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

const (
	copySpan       = 1 << 20 // bytes of one CopyDisk
	maxOutstanding = 4 << 20 // bytes requested and not yet reported
	copyTimeout    = 3 * time.Second
	maxChunk       = 64 << 20 // largest chunk that a replica may digest, in bytes
)

// MaxUncaptured bounds the bytes of a disk that are copied before an epoch takes them.
const MaxUncaptured = maxOutstanding + copySpan

// diskSync is the progress of one disk's comparison and copy.
type diskSync struct {
	size       int64
	chunkBytes int64
	next       uint64 // chunk whose digest comes next
	last       bool   // all digests have arrived
	compare    []chunkDigest
	todo       []span
	jobs       []span // requested copies; from advances as the worker reports them
}

// chunkDigest is the replica's digest of a chunk or, if zeros is not 0, a run of that many chunks of zeros.
type chunkDigest struct {
	chunk uint64
	sum   checkpoint.Digest
	zeros uint64
}

// Sparse is a Disk that knows its holes. NextData returns the first offset, at or after offset, that may not be zero.
type Sparse interface{ NextData(offset int64) int64 }

// Fixed is a Disk that may be read-only. Such a disk is not copied: operators put the same image on both hosts.
type Fixed interface{ Fixed() bool }

// span is a range of a disk, in bytes.
type span struct{ from, to int64 }

// request is a range to copy.
type request struct {
	disk int
	span
}

func (f *Sync) disksDone() bool {
	for i := range f.disks {
		d := &f.disks[i]
		if !d.last || len(d.compare) > 0 || len(d.todo) > 0 || len(d.jobs) > 0 {
			return false
		}
	}
	return true
}

// FlushDisks makes the guest's writes so far durable, which may take arbitrarily long. No disk is compared before that,
// because until then a hole that the file system reports may hold data (blockfile.NextData). Later writes are in the
// stream.
func (f *Sync) FlushDisks() {
	if f.cfg.Record == nil {
		return
	}
	err := f.cfg.Record.Sync()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flushed, f.flushErr = err == nil, err
	f.Notify()
}

// Digests records the replica's digests of a disk.
func (f *Sync) Digests(m *checkpoint.DiskDigests) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if int(m.Disk) >= len(f.disks) {
		return fmt.Errorf("digests of disk %d, the guest has %d", m.Disk, len(f.disks))
	}
	d := &f.disks[m.Disk]
	if d.chunkBytes == 0 {
		d.chunkBytes = int64(m.ChunkBytes)
	}
	switch {
	case m.ChunkBytes > maxChunk || m.ChunkBytes%512 != 0 || int64(m.ChunkBytes) != d.chunkBytes:
		return fmt.Errorf("digests of disk %d with chunks of %d bytes", m.Disk, m.ChunkBytes)
	case d.last || m.First < d.next:
		return fmt.Errorf("digests of disk %d from chunk %d on, %d is due", m.Disk, m.First, d.next)
	case m.First > d.next:
		if err := f.skip(int(m.Disk), m.First); err != nil {
			return err
		}
	}
	chunks := uint64((d.size + d.chunkBytes - 1) / d.chunkBytes)
	if m.Zeros > uint64(d.size/d.chunkBytes)-min(d.next, uint64(d.size/d.chunkBytes)) {
		return fmt.Errorf("zeros beyond the end of disk %d", m.Disk)
	}
	if m.Zeros > 0 {
		d.compare = append(d.compare, chunkDigest{chunk: d.next, zeros: m.Zeros})
		d.next += m.Zeros
	}
	for _, sum := range m.Digests {
		if d.next >= chunks {
			return fmt.Errorf("digests of disk %d beyond its end", m.Disk)
		}
		d.compare = append(d.compare, chunkDigest{chunk: d.next, sum: sum})
		d.next++
	}
	if m.Last {
		if d.next != chunks {
			return fmt.Errorf("digests of disk %d end at chunk %d of %d", m.Disk, d.next, chunks)
		}
		d.last = true
	}
	f.Notify()
	return nil
}

// compareOne compares one chunk with the replica's.
func (f *Sync) compareOne(buf *[]byte) (bool, error) {
	disk, c, d := -1, chunkDigest{}, (*diskSync)(nil)
	f.mu.Lock()
	if !f.flushed {
		defer f.mu.Unlock()
		return false, f.flushErr
	}
	for i := range f.disks {
		if d = &f.disks[i]; len(d.compare) > 0 && len(d.todo) < 1024 {
			disk, c = i, d.compare[0]
			break
		}
	}
	f.mu.Unlock()
	if disk < 0 {
		return false, nil
	}
	file := f.cfg.Disks[disk]
	r := span{from: int64(c.chunk) * d.chunkBytes}
	if hole, ok := file.(Sparse); ok && c.zeros > 0 {
		// A range that is a hole on both hosts need not be read.
		same := min(uint64(max(hole.NextData(r.from)-r.from, 0)/d.chunkBytes), c.zeros)
		if same > 0 {
			f.mu.Lock()
			defer f.mu.Unlock()
			d.compared(same)
			f.left -= min(f.left, same*uint64(d.chunkBytes))
			return true, nil
		}
	}
	r.to = min(r.from+d.chunkBytes, d.size)
	n := int(r.to - r.from)
	if cap(*buf) < n {
		*buf = make([]byte, n)
	}
	equal, err := c.matches(file, r.from, (*buf)[:n])
	var parts []span
	if !equal {
		parts, err = f.salvage(disk, r, err)
	}
	if err != nil {
		return false, fmt.Errorf("compare disk %d at %d: %w", disk, r.from, err)
	}
	if d, ok := file.(Fixed); ok && d.Fixed() && !equal {
		return false, fmt.Errorf("disk %d is read-only, and differs on the replica's host from byte %d on: put the same image on both hosts", disk, r.from)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	d.compared(1)
	f.left -= min(f.left, uint64(n)-length(parts))
	for _, r := range parts {
		if last := len(d.todo) - 1; last >= 0 && d.todo[last].to == r.from && r.to-d.todo[last].from <= copySpan {
			d.todo[last].to = r.to
		} else {
			d.todo = append(d.todo, r)
		}
	}
	return true, nil
}

// matches reports whether a disk has the replica's content at offset. buf has the size of the chunk.
func (c chunkDigest) matches(disk io.ReaderAt, offset int64, buf []byte) (bool, error) {
	read := func(b []byte) error {
		n, err := disk.ReadAt(b, offset)
		if n == len(b) {
			return nil
		}
		if err == nil || errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		return err
	}
	if c.zeros == 0 {
		err := read(buf)
		return err == nil && xxh3.Hash128(buf).Bytes() == c.sum, err
	}
	// The first sector usually decides, so an initial sync does not read all data twice.
	head := buf[:min(len(buf), 512)]
	if err := read(head); err != nil || !blockfile.IsZero(head) {
		return false, err
	}
	err := read(buf)
	return err == nil && blockfile.IsZero(buf), err
}

// compared removes n chunks from the front of the queue.
func (d *diskSync) compared(n uint64) {
	if c := &d.compare[0]; c.zeros > n {
		c.chunk += n
		c.zeros -= n
		return
	}
	d.compare = d.compare[1:]
}

// CopyDisks asks each disk's worker to copy one range, and reports whether it asked for any. If full is true, the
// running epoch has no space left, and only lost requests are repeated.
func (f *Sync) CopyDisks(full bool) bool {
	var ask []request
	f.mu.Lock()
	now := f.cfg.Now()
	for i := range f.disks {
		d := &f.disks[i]
		if len(d.jobs) > 0 && now-f.lastProgress > copyTimeout {
			for _, j := range d.jobs { // lost to an I/O error or a drained worker
				ask, f.stalled = append(ask, request{i, j}), append(f.stalled, request{i, j})
			}
			f.lastProgress = now
		}
		var open int64
		for _, j := range d.jobs {
			open += j.to - j.from
		}
		if len(d.todo) > 0 && open < maxOutstanding && !full {
			j := d.todo[0]
			if j.to-j.from > copySpan {
				d.todo[0].from += copySpan
				j.to = j.from + copySpan
			} else {
				d.todo = d.todo[1:]
			}
			if len(d.jobs) == 0 {
				f.lastProgress = now
			}
			d.jobs = append(d.jobs, j)
			ask = append(ask, request{i, j})
		}
	}
	f.mu.Unlock()
	for _, r := range ask {
		f.cfg.Machine.CopyDisk(r.disk, r.from, r.to-r.from)
	}
	return len(ask) > 0
}

// Mirrored records that a disk range is in the running epoch, whether copied or written by the guest: either way the
// replica gets the current content. It returns how many of these bytes were waiting to be copied.
func (f *Sync) Mirrored(disk int, offset, n int64) (copied int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if disk >= len(f.disks) {
		return 0
	}
	d := &f.disks[disk]
	end := offset + n
	kept := d.jobs[:0]
	for _, j := range d.jobs {
		if offset <= j.from && end > j.from {
			to := min(end, j.to)
			f.left -= min(f.left, uint64(to-j.from))
			f.since.copied += uint64(to - j.from)
			copied += to - j.from
			j.from = to
			f.lastProgress = f.cfg.Now()
		}
		if j.from < j.to {
			kept = append(kept, j)
		}
	}
	if len(kept) < len(d.jobs) {
		f.Notify()
	}
	d.jobs = kept
	return copied
}
