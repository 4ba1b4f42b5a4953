package reflink

import (
	"cmp"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// From linux/fiemap.h.
const (
	// IoctlFiemap lists the extents of a file.
	IoctlFiemap = 0xc020660b

	flagLast      = 0x1
	flagEncoded   = 0x8 // compressed
	flagUnwritten = 0x800
	flagShared    = 0x2000
)

// extent is struct fiemap_extent.
type extent struct {
	start, physical, length int64
	_                       [2]uint64
	flags                   uint32
	_                       [3]uint32
}

func (e extent) end() int64 { return e.start + e.length }

// extents returns the first pieceExtents extents that overlap [offset, end).
func extents(f *os.File, offset, end int64) ([]extent, error) {
	m := struct {
		start, length       int64
		_, mapped, count, _ uint32
		extents             [pieceExtents]extent
	}{start: offset, length: end - offset, count: pieceExtents}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), IoctlFiemap, uintptr(unsafe.Pointer(&m))); errno != 0 {
		return nil, fmt.Errorf("list the extents of %s: %w", f.Name(), errno)
	}
	return m.extents[:m.mapped], nil
}

// cursor goes through the first size bytes of a file in ascending order.
type cursor struct {
	file *os.File
	size int64
	list []extent
	err  error
}

// at returns the extent that contains an offset. A hole is an unwritten extent.
func (c *cursor) at(offset int64) extent {
	for len(c.list) > 0 && c.list[0].end() <= offset {
		c.list = c.list[1:]
	}
	if len(c.list) == 0 {
		if c.list, c.err = extents(c.file, offset, c.size); len(c.list) == 0 {
			c.list = []extent{{start: offset, length: c.size - offset, flags: flagUnwritten}}
		}
	}
	if next := c.list[0].start; next > offset {
		return extent{start: offset, length: next - offset, flags: flagUnwritten}
	}
	return c.list[0]
}

// SharedBytes returns how much of a file's first size bytes is shared, and so needs new space when it is overwritten.
func SharedBytes(f *os.File, size int64) (int64, error) { return SharedIn(f, 0, size) }

// SharedIn is SharedBytes for the extents that overlap [offset, end).
func SharedIn(f *os.File, offset, end int64) (shared int64, err error) {
	c := cursor{file: f, size: end}
	for at := offset; at < end; {
		e := c.at(at)
		if e.flags&flagShared != 0 {
			shared += e.end() - at
		}
		at = e.end()
	}
	return shared, c.err
}

// Diff calls fn, in ascending order, for the ranges below size in which two files neither share blocks nor both have holes.
// The files must be synced and on one file system. Ranges are widened to multiples of Align, also beyond size.
func Diff(a, b *os.File, size int64, fn func(offset, end int64) error) error {
	left, right := cursor{file: a, size: size}, cursor{file: b, size: size}
	for at := int64(0); at < size; {
		x, y := left.at(at), right.at(at)
		if err := cmp.Or(left.err, right.err); err != nil {
			return err
		}
		end := min(x.end(), y.end(), size)
		if !sameBlocks(x, y) {
			end = (end + Align - 1) &^ (Align - 1)
			if err := fn(at&^(Align-1), end); err != nil {
				return err
			}
		}
		at = end
	}
	return nil
}

func sameBlocks(x, y extent) bool {
	switch (x.flags | y.flags) &^ (flagLast | flagShared) {
	case 0:
		return x.physical-x.start == y.physical-y.start
	case flagEncoded: // physical is the start of the compressed data, whichever part is used
		return x.physical == y.physical
	case flagUnwritten:
		return x.flags&y.flags&flagUnwritten != 0
	}
	return false
}
