package diskimage

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// Create makes an empty raw disk: a sparse file of size bytes, a multiple of SectorBytes.
func Create(path string, size uint64, overwrite bool) (Info, error) {
	if err := checkSize(size); err != nil {
		return Info{}, err
	}
	err := replace(path, overwrite, func(temporary string) error {
		f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		return errors.Join(f.Truncate(int64(size)), f.Close())
	})
	if err != nil {
		return Info{}, fmt.Errorf("create %s: %w", path, err)
	}
	return describeRaw(path)
}

// ResizeOptions configures Resize.
type ResizeOptions struct {
	Shrink bool // allow truncating the disk
	Raw    bool // treat it as a raw disk, whatever its first bytes are
}

// Resize extends a raw disk with zeros, or truncates it.
func Resize(path string, size uint64, o ResizeOptions) (Info, error) {
	if err := checkSize(size); err != nil {
		return Info{}, err
	}
	f, err := OpenLocked(path, os.O_RDWR)
	if err != nil {
		return Info{}, fmt.Errorf("resize: %w", err)
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return Info{}, fmt.Errorf("resize %s: %w", path, err)
	case !st.Mode().IsRegular():
		return Info{}, fmt.Errorf("resize %s: not a regular file", path)
	case uint64(st.Size()) > size && !o.Shrink:
		return Info{}, fmt.Errorf("resize %s: it has %d bytes, and shrinking discards all data after byte %d: shrink its file systems first, then use --shrink",
			path, st.Size(), size)
	}
	if !o.Raw {
		if err := checkRaw(f, false); err != nil {
			return Info{}, fmt.Errorf("resize %s: %w", path, err)
		}
	}
	if err := errors.Join(f.Truncate(int64(size)), f.Sync()); err != nil {
		return Info{}, fmt.Errorf("resize %s: %w", path, err)
	}
	return describeRaw(path)
}

func checkSize(size uint64) error {
	if size == 0 || size%SectorBytes != 0 || size > 1<<62 {
		return fmt.Errorf("invalid disk size of %d bytes: must be a positive multiple of %d", size, SectorBytes)
	}
	return nil
}

func describeRaw(path string) (Info, error) {
	f, err := os.Open(path)
	if err != nil {
		return Info{}, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd) // stat does not report a device's size
	i := Info{Path: path, Format: Raw, SizeBytes: uint64(size), ActualBytes: allocated(f)}
	if st, err := f.Stat(); err == nil && !st.Mode().IsRegular() {
		i.ActualBytes = i.SizeBytes
	}
	return i, err
}

// ErrNotRaw means that a file is an image of another format where a raw disk is required.
var ErrNotRaw = errors.New("not a raw disk")

// CheckRaw returns an error if f is an image of another format, whose container bytes the guest would see as its disk.
// A fixed VHD passes, because it stores the disk verbatim.
func CheckRaw(f *os.File) error { return checkRaw(f, true) }

func checkRaw(f *os.File, fixed bool) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil || size == 0 {
		return err
	}
	c, err := recognize(f, size)
	switch {
	case c.format == Raw || fixed && c.direct:
		return nil
	case errors.Is(err, ErrNoDisk):
		return fmt.Errorf("%w: %w", ErrNotRaw, err)
	case c.format == "":
		return err
	}
	return fmt.Errorf("%w but apparently a %s image: convert it with `pollux disk import`", ErrNotRaw, c.format)
}
