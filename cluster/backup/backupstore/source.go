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

// Source is a disk that is not being written: a Chain or a Raw file. It is safe for concurrent use.
type Source interface {
	io.ReaderAt
	Size() int64
	// NextData returns the first offset at or after at that may hold data, or the disk's size. DataUntil returns the
	// end of that extent, or an offset within it.
	NextData(at int64) (int64, error)
	DataUntil(at int64) (int64, error)
}

// forEachExtent calls f for each extent of a disk that may hold data, in order. Extents are aligned to clusters, except
// at the disk's end.
func forEachExtent(ctx context.Context, s Source, f func(from, end int64) error) error {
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

// DataBytes estimates the space that a disk's data takes.
func DataBytes(ctx context.Context, s Source) (n int64, err error) {
	err = forEachExtent(ctx, s, func(from, end int64) error { n += end - from; return nil })
	return n, err
}

// Raw is a disk in a file or on a block device. It must be fully synced, or the file system may report a hole where
// there is data.
type Raw struct {
	File  fsproxy.File // nil if the disk is all zeros
	Bytes int64        // reads beyond the end of the file return zeros
	Retry *Retrier     // if nil, failed reads are not retried
}

// StoredRaw returns a Raw for a file of a restore point, whose failed reads are retried.
func StoredRaw(f fsproxy.File, size int64) Raw { return Raw{f, size, &Retrier{File: f}} }

// Local returns the file if it is open in this process, or nil.
func (r Raw) Local() *os.File {
	f, _ := r.File.(*os.File)
	return f
}

// Size returns the size of the disk in bytes.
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

// NextData returns the first offset at or after at that may hold data, or the disk's size.
func (r Raw) NextData(at int64) (int64, error) {
	if r.File == nil {
		return r.Bytes, nil
	}
	return r.seek(at, unix.SEEK_DATA, at)
}

// DataUntil returns the end of the data extent that starts at the offset at.
func (r Raw) DataUntil(at int64) (int64, error) { return r.seek(at, unix.SEEK_HOLE, r.Bytes) }

// seek finds the next data or hole. It returns unknown if the storage does not support holes.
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
func (s *Set) Take(ctx context.Context, number int, from Source, progress func(at int64)) error {
	if err := s.Resize(number, from.Size()); err != nil {
		return err
	}
	var done int64
	zeroUntil := func(off int64) error { // the previous backup may have data there
		if off == done || !s.disks[number].incremental() {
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
	}, progress)
	if err == nil {
		err = zeroUntil(from.Size())
	}
	if err == nil {
		_, err = s.Finish(number)
	}
	return err
}
