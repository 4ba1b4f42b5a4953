// Package blockfile provides the operations on a raw disk image that io.WriterAt lacks: releasing space, zeroing ranges
// without writing them, and finding holes. It works on regular files and block devices alike: fallocate(2) means the
// same on both, and unlike BLKDISCARD it guarantees zeros.
package blockfile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Zero makes exactly n bytes at offset read as zeros, without writing them. With unmap their space is released.
// Otherwise they stay allocated, so that a later write can't run out of space. errors.ErrUnsupported means that the
// storage lacks the operation and nothing has changed. After any other error each byte is either unchanged or zero.
func Zero(f *os.File, offset, n int64, unmap bool) error {
	mode := uint32(unix.FALLOC_FL_KEEP_SIZE)
	if unmap {
		mode |= unix.FALLOC_FL_PUNCH_HOLE
	} else {
		mode |= unix.FALLOC_FL_ZERO_RANGE
	}
	for {
		err := unix.Fallocate(int(f.Fd()), mode, offset, n)
		switch err {
		case nil:
			return nil
		case unix.EINTR:
			continue
		case unix.EOPNOTSUPP, unix.ENOSYS, unix.ENODEV, unix.EINVAL:
			// EINVAL: a block device whose blocks are larger than the range's alignment.
			return fmt.Errorf("zero %d bytes at %d of %s: %w (%w)", n, offset, f.Name(), errors.ErrUnsupported, err)
		}
		return fmt.Errorf("zero %d bytes at %d of %s: %w", n, offset, f.Name(), err)
	}
}

// IsNoSpace reports whether err means that the storage is full or over quota, as opposed to faulty.
func IsNoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

var zeros [256 << 10]byte

// WriteZeros writes n zero bytes at offset, and returns how many it has written.
func WriteZeros(w io.WriterAt, offset, n int64) (int64, error) {
	for done := int64(0); done < n; {
		k, err := w.WriteAt(zeros[:min(n-done, int64(len(zeros)))], offset+done)
		if done += int64(k); err != nil {
			return done, err
		}
	}
	return n, nil
}

// IsZero reports whether all bytes of p are zero.
func IsZero(p []byte) bool {
	for len(p) > 0 {
		n := min(len(p), len(zeros))
		if string(p[:n]) != string(zeros[:n]) { // does not copy
			return false
		}
		p = p[n:]
	}
	return true
}

// NextData returns the offset of the first byte at or after offset that may be nonzero. That is offset itself if the
// file system does not report holes, and size if only a hole follows. It moves the file offset, which callers must not
// rely on.
//
// It can miss data written since the last Sync: in space that was preallocated or is being allocated, ext4 and XFS
// search the page cache, and miss a page that the kernel is migrating.
func NextData(f *os.File, offset, size int64) int64 {
	at, err := f.Seek(offset, unix.SEEK_DATA)
	switch {
	case err == nil:
		return min(max(at, offset), size)
	case errors.Is(err, unix.ENXIO):
		return size
	}
	return offset
}

// NextHole returns the offset of the first hole at or after offset, or size if there is none. Like NextData, it relies
// on the file system.
func NextHole(f *os.File, offset, size int64) int64 {
	at, err := f.Seek(offset, unix.SEEK_HOLE)
	if err != nil {
		return size
	}
	return min(max(at, offset), size)
}

// Sync makes writes and zeroed ranges durable, with the metadata needed to read them back.
func Sync(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return fmt.Errorf("make %s durable: %w", f.Name(), err)
		}
		return nil
	}
}
