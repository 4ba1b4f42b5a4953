// Package reflink shares blocks between files on XFS and Btrfs.
//
// The kernel blocks writes to the source for a whole clone call, whose duration grows with the number of extents and
// of dirty pages. Files are therefore cloned in small pieces, each written back beforehand.
package reflink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// Align is the largest block size of both file systems. Ranges begin at a multiple of it.
	Align = 64 << 10
	// A piece ends after this many extents or bytes of data. Holes are free.
	pieceExtents = 32
	pieceBytes   = 1 << 30
)

// Supported reports whether a path is on XFS or Btrfs. Others, such as ZFS and NFS, accept some clone calls and fail or
// shorten others.
func Supported(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && supports(&fs)
}

// SupportedFile is Supported for an open file.
func SupportedFile(f *os.File) bool {
	var fs unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &fs) == nil && supports(&fs)
}

func supports(fs *unix.Statfs_t) bool {
	return fs.Type == unix.XFS_SUPER_MAGIC || fs.Type == unix.BTRFS_SUPER_MAGIC
}

// Check returns an error if a file can't be cloned into a directory.
func Check(src *os.File, dir string) error {
	info, err := src.Stat()
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errors.New("it is on a block device")
	case !Supported(dir):
		return fmt.Errorf("%s is not on XFS or Btrfs", dir)
	}
	probe, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if err != nil {
		return err
	}
	defer probe.Close()
	if err = Prepare(probe, src); err == nil {
		err = cloneRange(probe, src, 0, min(Align, info.Size()))
	}
	switch {
	case errors.Is(err, unix.EXDEV):
		return fmt.Errorf("it is not on the same file system as %s", dir)
	case errors.Is(err, errors.ErrUnsupported):
		return fmt.Errorf("the file system of %s was created without reflink support", dir)
	}
	return err
}

// Prepare gives an empty file the source's no-copy-on-write attribute. Btrfs refuses to clone if they differ.
func Prepare(dst, src *os.File) error {
	want, srcErr := unix.IoctlGetUint32(int(src.Fd()), unix.FS_IOC_GETFLAGS)
	have, dstErr := unix.IoctlGetUint32(int(dst.Fd()), unix.FS_IOC_GETFLAGS)
	if srcErr == nil && dstErr == nil && (want^have)&durable.NoCOWFlag != 0 {
		return os.NewSyscallError("set file attributes", unix.IoctlSetPointerInt(int(dst.Fd()), unix.FS_IOC_SETFLAGS, int(have^durable.NoCOWFlag)))
	}
	return nil
}

func cloneRange(dst, src *os.File, offset, end int64) error {
	r := unix.FileCloneRange{Src_fd: int64(src.Fd()), Src_offset: uint64(offset), Src_length: uint64(end - offset), Dest_offset: uint64(offset)}
	for {
		if err := unix.IoctlFileCloneRange(int(dst.Fd()), &r); err != unix.EINTR {
			return os.NewSyscallError("reflink", err)
		}
	}
}

// Cloner clones pieces. It pauses for twice as long as it has held locks, so that writers keep up. The zero value is ready.
type Cloner struct{ duty throttle.DutyCycle }

// Piece clones the beginning of the range [offset, end), holes included, and returns where to continue.
// The source may be written meanwhile.
func (c *Cloner) Piece(dst, src *os.File, offset, end int64) (next int64, err error) {
	if end-offset < Align { // the kernel refuses a partial block, and takes length 0 for the whole file
		return end, Copy(dst, src, offset, end)
	}
	if end, err = pieceEnd(src, offset, end&^(Align-1)); err != nil {
		return 0, err
	}
	if end, err = writeBack(src, offset, end); err != nil {
		return 0, err
	}
	for _, f := range []*os.File{src, dst} { // writeback splits extents, and those of dst have to be freed
		if end, err = pieceEnd(f, offset, end); err != nil {
			return 0, err
		}
	}
	defer c.pause(time.Now())
	return end, cloneRange(dst, src, offset, end)
}

func (c *Cloner) pause(busySince time.Time) {
	c.duty.Pause(context.Background(), 2*time.Since(busySince))
}

// writeBack cleans the pages of a range. It shortens the range while that takes long, because more get dirty meanwhile.
func writeBack(f *os.File, offset, end int64) (int64, error) {
	for ; ; end = offset + (end-offset)/4&^(Align-1) {
		began := time.Now()
		if err := unix.SyncFileRange(int(f.Fd()), offset, end-offset, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != nil {
			return 0, fmt.Errorf("write back %s: %w", f.Name(), err)
		}
		if time.Since(began) < 5*time.Millisecond || end-offset <= 1<<20 {
			return end, nil
		}
	}
}

func pieceEnd(f *os.File, offset, end int64) (int64, error) {
	list, err := extents(f, offset, end)
	left := int64(pieceBytes)
	for i, e := range list {
		start := max(e.start, offset)
		n := min(e.end()-start, left)
		if left -= n; left == 0 || i == pieceExtents-1 {
			return min(end, (start+n+Align-1)&^(Align-1)), nil
		}
	}
	return end, err
}

// CopyRange copies n bytes, and shares blocks where it can. Unlike the clone ioctl, it is allowed in a sandboxed process.
func CopyRange(dst *os.File, to int64, src *os.File, from, n int64) error {
	for end := from + n; from < end; {
		switch copied, err := unix.CopyFileRange(int(src.Fd()), &from, int(dst.Fd()), &to, int(end-from), 0); {
		case err == unix.EINTR:
		case err == unix.EXDEV, err == unix.EINVAL: // another file system, or a block device
			_, err := io.CopyN(io.NewOffsetWriter(dst, to), io.NewSectionReader(src, from, end-from), end-from)
			return err
		case err != nil:
			return os.NewSyscallError("copy_file_range", err)
		case copied == 0:
			return io.ErrUnexpectedEOF
		}
	}
	return nil
}

// Copy copies the range [offset, end) without sharing it.
func Copy(dst, src *os.File, offset, end int64) error {
	_, err := io.CopyN(io.NewOffsetWriter(dst, offset), io.NewSectionReader(src, offset, end-offset), end-offset)
	return err
}

// File makes an empty file a clone of one that is not being written, truncated or extended to size. It does not sync.
func File(ctx context.Context, dst, src *os.File, size int64, progress func(offset int64)) error {
	info, err := src.Stat()
	if err != nil {
		return err
	}
	if err := errors.Join(Prepare(dst, src), dst.Truncate(size)); err != nil {
		return err
	}
	var c Cloner
	for at, end := int64(0), min(size, info.Size()); at < end && ctx.Err() == nil; progress(at) {
		if at, err = c.Piece(dst, src, at, end); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// Release closes a writable file. If that deletes the file, its blocks are first freed piece by piece: freeing a
// fragmented file at once delays other files' fsyncs.
func Release(f *os.File) {
	defer f.Close()
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Nlink > 0 {
		return
	}
	for _, lease := range []int{unix.F_WRLCK, unix.F_UNLCK} { // granted only if the file is not open elsewhere
		if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, lease); err != nil {
			return
		}
	}
	var c Cloner
	for at := int64(0); at < st.Size; {
		end, err := pieceEnd(f, at, st.Size)
		began := time.Now()
		if err != nil || unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, end-at) != nil {
			return
		}
		c.pause(began)
		at = end
	}
}
