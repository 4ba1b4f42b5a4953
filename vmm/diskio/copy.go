package diskio

import (
	"errors"
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// CopyBytes is the most data that a copy reads between two batches of guest requests.
	CopyBytes    = platform.ChunkBytes
	maxHolePiece = 4 << 20 // bytes of a hole that are handled at a time
)

// ErrDrained means that a copy was not completed because the disk was drained.
var ErrDrained = errors.New("the disk was drained")

// CopyRange reads n bytes at offset and reports them in pieces through Output.DiskWritten or DiskZeroed, in order with
// the guest's own changes: the last report for a byte is what the file holds. done, which may be nil, is called with
// the device lock held when everything is reported or the copy fails. CopyRange may be called from any goroutine, with
// or without the device lock.
func (q *Queue) CopyRange(offset, n int64, done func(error)) {
	q.copy(&copyJob{offset: offset, left: n, done: done, verifyHoles: true, report: func(offset, n int64, data []byte) {
		if data == nil {
			q.p.Output().DiskZeroed(q.index, offset, n, true)
			return
		}
		q.p.Output().DiskWritten(q.index, offset, data)
	}})
}

// ReadRange reads n bytes at offset like CopyRange, and passes the pieces to report, which may retain them. report is
// called with the device lock held, when all earlier changes to the piece have been reported and none is in progress.
// nil data means a hole according to the file system, which is not verified: rarely, such a hole contains data.
func (q *Queue) ReadRange(offset, n int64, report func(offset, n int64, data []byte), done func(error)) {
	q.copy(&copyJob{offset: offset, left: n, report: report, done: done})
}

func (q *Queue) copy(c *copyJob) {
	if c.done == nil {
		c.done = func(error) {}
	}
	if size := q.file.Size(); c.offset < 0 || c.left < 0 || c.offset > size || c.left > size-c.offset {
		c.err = fmt.Errorf("copy %d bytes at %d of disk %d, which has %d", c.left, c.offset, q.index, size)
		c.left = 0
	}
	q.workers.copy(c)
}

// copyJob is the remainder of a CopyRange or ReadRange.
type copyJob struct {
	offset, left int64
	verifyHoles  bool // read holes to check that they are zero
	err          error
	report       func(offset, n int64, data []byte) // nil data: a hole
	done         func(error)
	piece        Request // locks the range of the current piece
}

// nextPiece returns a request for the range of the next piece, at most maxHolePiece bytes.
func (c *copyJob) nextPiece() *Request {
	c.piece.Op = Read
	c.piece.Ranges = append(c.piece.Ranges[:0], Range{Offset: c.offset, N: min(c.left, maxHolePiece)})
	return &c.piece
}

// copyPiece copies the next piece: a hole or some data.
func (q *Queue) copyPiece(c *copyJob) {
	z := c.piece.Ranges[0]
	var data []byte
	n, hole := int64(0), false
	if c.err == nil && z.N > 0 {
		if q.sparse != nil {
			n = min(q.sparse.NextData(z.Offset)-z.Offset, z.N)
		}
		if c.verifyHoles {
			n = q.zeros(z.Offset, n)
		}
		if hole = n > 0; !hole {
			data, c.err = q.content(z.Offset, min(z.N, CopyBytes))
			n = int64(len(data))
			hole = blockfile.IsZero(data)
		}
	}
	q.p.Lock()
	defer q.p.Unlock()
	switch {
	case n == 0:
	case hole:
		platform.RecycleChunk(data)
		c.report(c.offset, n, nil)
	default:
		c.report(c.offset, n, data)
	}
	c.offset += n
	c.left -= n
	over, err := c.err != nil || c.left == 0, c.err
	q.workers.copied(c) // from here on, another worker may start the next piece
	if over {
		c.done(err)
	}
}

// zeros reads the n bytes at offset, which the file system reports as a hole, and returns the length of the prefix that
// is zero, in steps of CopyBytes.
func (q *Queue) zeros(offset, n int64) int64 {
	if n <= 0 {
		return 0
	}
	buf := platform.NewChunk(int(min(n, CopyBytes)))
	defer platform.RecycleChunk(buf)
	for at := int64(0); at < n; {
		piece := buf[:min(n-at, CopyBytes)]
		if k, _ := q.file.ReadAt(piece, offset+at); k < len(piece) || !blockfile.IsZero(piece) {
			return at
		}
		at += int64(len(piece))
	}
	return n
}

// content reads into a new buffer that Output.DiskWritten may keep.
func (q *Queue) content(offset, n int64) ([]byte, error) {
	data := platform.NewChunk(int(n))
	k, err := q.file.ReadAt(data, offset)
	if int64(k) == n {
		return data, nil
	}
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return nil, fmt.Errorf("copy %d bytes at %d of disk %d: %w", n, offset, q.index, err)
}

// copied releases a piece's range, and removes a finished copy from the list.
func (w *workers) copied(c *copyJob) {
	w.release([]*Request{&c.piece})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.copying = false
	if c.err != nil || c.left == 0 {
		w.copies = append([]*copyJob(nil), w.copies[1:]...)
	}
}
