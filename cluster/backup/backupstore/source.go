package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Source is a disk that nobody writes to: a Chain, or a Raw file. It is safe for concurrent use.
type Source interface {
	io.ReaderAt
	Size() int64
	// NextData is the first place from at on where the disk may have data, or its end. DataUntil is the end of such data, or a place within them.
	NextData(at int64) (int64, error)
	DataUntil(at int64) (int64, error)
}

// stretches calls f for each stretch of a disk that may have data, in order. They consist of whole clusters, but for the disk's last one.
func stretches(ctx context.Context, s Source, f func(from, end int64) error) error {
	for at := int64(0); at < s.Size(); {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		data, err := s.NextData(at)
		if err != nil || data >= s.Size() {
			return err
		}
		end, err := s.DataUntil(data)
		if err != nil {
			return err
		}
		at = min(clusters(max(end, data+1))*ClusterBytes, s.Size())
		if err := f(data/ClusterBytes*ClusterBytes, at); err != nil {
			return err
		}
	}
	return nil
}

// DataBytes is about how much room a disk takes.
func DataBytes(ctx context.Context, s Source) (n int64, err error) {
	err = stretches(ctx, s, func(from, end int64) error { n += end - from; return nil })
	return n, err
}

// Raw is a disk in a file or on a block device, all of which is durable: before that a file system may report a hole where there are data.
type Raw struct {
	File  fsproxy.File // nil: the disk has nothing but zeros
	Bytes int64        // behind the end of the file there are zeros
	Retry *Retrier     // nil: a failed read is not repeated
}

// StoredRaw is a Raw for a file of a restore point, whose failed reads are retried.
func StoredRaw(f fsproxy.File, size int64) Raw { return Raw{f, size, &Retrier{File: f}} }

// Local returns the file if it is open in this process, or nil.
func (r Raw) Local() *os.File {
	f, _ := r.File.(*os.File)
	return f
}

// Size is that of the disk, in bytes.
func (r Raw) Size() int64 { return r.Bytes }

// ReadAt reads from the disk.
func (r Raw) ReadAt(p []byte, off int64) (int, error) {
	if r.Retry != nil {
		return retryWith(r.Retry, func() (int, error) { return Raw{File: r.File}.ReadAt(p, off) })
	}
	n, err := r.File.ReadAt(p, off)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return len(p), nil
	}
	return n, err
}

// NextData is the first place from at on where the disk may have data, or its end.
func (r Raw) NextData(at int64) (int64, error) {
	if r.File == nil {
		return r.Bytes, nil
	}
	return r.seek(at, unix.SEEK_DATA, at)
}

// DataUntil is the end of the data that begin at a place.
func (r Raw) DataUntil(at int64) (int64, error) { return r.seek(at, unix.SEEK_HOLE, r.Bytes) }

// seek looks for data or a hole. unknown is the answer where the storage has no holes.
func (r Raw) seek(at int64, whence int, unknown int64) (int64, error) {
	switch to, err := r.File.Seek(at, whence); {
	case errors.Is(err, unix.ENXIO):
		return r.Bytes, nil
	case errors.Is(err, unix.EINVAL):
		return unknown, nil
	case err != nil:
		return 0, fmt.Errorf("look for data: %w", err)
	default:
		return min(to, r.Bytes), nil
	}
}

// Take writes the image of a disk from a source.
func (s *Set) Take(ctx context.Context, number int, from Source, tell func(at int64)) error {
	if err := s.Resize(number, from.Size()); err != nil {
		return err
	}
	var done int64
	zeroUntil := func(off int64) error { // the previous backup may have data there
		if off == done || s.disks[number].writer.base == nil {
			return nil
		}
		return s.Zero(number, done, off-done)
	}
	err := Walk(ctx, from, func(data []byte, off int64) error {
		if err := zeroUntil(off); err != nil {
			return err
		}
		done = off + int64(len(data))
		return s.WriteAt(number, data, off)
	}, tell)
	if err == nil {
		err = zeroUntil(from.Size())
	}
	if err == nil {
		_, err = s.Finish(number)
	}
	return err
}
