package logging

import (
	"bytes"
	"os"
)

// Bound limits the file that the queue writes to its newest limit bytes. It has no effect on anything but a regular
// file.
func (q *Queue) Bound(limit int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f, ok := q.to.(*os.File)
	if !ok || f == nil {
		return
	}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		q.to = &bounded{f, limit}
	}
}

// bounded is a file that is open for appending.
type bounded struct {
	f     *os.File
	limit int64
}

func (b *bounded) Write(p []byte) (int, error) {
	n, err := b.f.Write(p)
	if info, e := b.f.Stat(); err == nil && e == nil && info.Size() > b.limit {
		err = b.trim(info.Size(), p)
	}
	return n, err
}

// trim keeps the newer half. Before level 2, a daemon may have opened the file write-only; only the last write can be
// kept then.
func (b *bounded) trim(size int64, last []byte) error {
	rest := make([]byte, b.limit/2)
	if _, err := b.f.ReadAt(rest, size-int64(len(rest))); err != nil {
		rest = last[max(0, len(last)-len(rest)-1):]
	}
	if int64(len(rest)) >= b.limit/2 {
		_, rest, _ = bytes.Cut(rest, []byte("\n")) // drop the partial first line
	}
	if err := b.f.Truncate(0); err != nil {
		return err
	}
	_, err := b.f.Write(rest)
	return err
}
