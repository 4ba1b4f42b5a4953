package diskio

import (
	"errors"
	"io"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// execute performs a request's file I/O. It returns an error only if the file is out of space; the request then has no
// outcome yet.
func (q *Queue) execute(r *Request) (noSpace error) {
	if r.generation != q.generation.Load() {
		return nil // abandoned
	}
	var err error
	switch r.Op {
	case Read:
		if r.moved, err = r.file.ReadAt(r.Data, r.Ranges[0].Offset); r.moved == len(r.Data) {
			err = nil // ReadAt may add io.EOF to the last bytes
		} else if err == nil {
			err = io.ErrUnexpectedEOF
		}
	case Write:
		r.moved, err = q.file.WriteAt(r.Data, r.Ranges[0].Offset+r.landed)
	case Zero, Discard:
		for i := range r.Ranges {
			if err = q.zero(r, r.Ranges[i]); err != nil {
				break
			}
		}
	default:
		return nil
	}
	if r.Op.changes() {
		// Set only after the change, because a concurrent sync may have missed it.
		q.unsynced.Store(true)
		if blockfile.IsNoSpace(err) {
			return err
		}
	}
	q.setError(r, err)
	return nil
}

// setError marks r as failed and reports err, unless err is nil.
func (q *Queue) setError(r *Request, err error) {
	if err == nil {
		return
	}
	r.Failed = true
	if q.Failed == nil {
		return
	}
	e := Error{Disk: q.index, Op: r.Op.String(), Err: err}
	for i, z := range r.Ranges {
		if i == 0 {
			e.Offset = z.Offset
		}
		e.Bytes += z.N
	}
	r.held = q.Failed(e)
}

// zero zeroes a range in the fastest way that the file supports. If the file can't punch holes, a discard does nothing,
// because writing zeros would use space instead of freeing it.
func (q *Queue) zero(r *Request, z Range) error {
	err := errors.ErrUnsupported
	if q.zeroer != nil {
		err = q.zeroer.Zero(z.Offset, z.N, z.Unmap)
		if z.Unmap && r.Op == Zero && errors.Is(err, errors.ErrUnsupported) {
			z.Unmap = false // the flag permits unmapping, but doesn't require it
			err = q.zeroer.Zero(z.Offset, z.N, false)
		}
		if !z.Unmap && blockfile.IsNoSpace(err) { // a hole needs no space
			z.Unmap = true
			err = q.zeroer.Zero(z.Offset, z.N, true)
		}
	}
	if err == nil {
		r.zeroed = append(r.zeroed, z)
		return nil
	}
	if r.Op == Discard && errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	// After a failure the range may be partly zeroed. Writing zeros either completes it or shows how far it got. For
	// the rest, report what the file now holds.
	n, err := blockfile.WriteZeros(q.file, z.Offset, z.N)
	if n > 0 {
		r.zeroed = append(r.zeroed, Range{Offset: z.Offset, N: n})
	}
	for at := z.Offset + n; err != nil && at < z.Offset+z.N; {
		data := make([]byte, min(z.Offset+z.N-at, CopyBytes))
		k, readErr := q.file.ReadAt(data, at)
		if k < len(data) {
			return errors.Join(err, readErr) // the content is unknown
		}
		q.report(at, data)
		at += int64(k)
	}
	return err
}

// report reports the content of a locked range.
func (q *Queue) report(offset int64, data []byte) {
	q.p.Lock()
	defer q.p.Unlock()
	q.p.Output().DiskWritten(q.index, offset, data)
}

// sync makes the file durable for a batch of flushes, if it may have changed since the last sync. Once a sync has
// failed, all later ones fail too, because the kernel reports lost writes only once.
func (q *Queue) sync(batch []*Request) {
	current, wanted := q.generation.Load(), false
	for _, r := range batch {
		wanted = wanted || r.generation == current
	}
	if !wanted {
		return
	}
	before := q.syncs.Load()
	q.syncMu.Lock()
	defer q.syncMu.Unlock()
	// A sync that began during the wait for the lock covers this batch too.
	if q.syncErr == nil && q.syncs.Load() == before && q.unsynced.Swap(false) {
		q.syncs.Add(1)
		q.syncErr = q.file.Sync()
	}
	for _, r := range batch {
		q.setError(r, q.syncErr)
	}
}

// deliver completes executed requests. Write-through requests come last, after a sync. It overwrites done.
func (q *Queue) deliver(done []*Request) {
	var durable []*Request
	others := done[:0]
	for _, r := range done {
		if r.Durable && r.Op.changes() && !r.Failed {
			durable = append(durable, r)
		} else {
			others = append(others, r)
		}
	}
	if len(others) > 0 {
		q.complete(others)
	}
	if len(durable) > 0 {
		q.sync(durable)
		q.complete(durable)
	}
}
