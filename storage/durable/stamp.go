package durable

import (
	"fmt"
	"io"
	"os"

	"github.com/zeebo/xxh3"
)

// Stamp returns a string that changes whenever a disk of size bytes is written to. progress is called periodically, and
// its error aborts the work.
//
// For a file, the stamp has the modification time, which `cp -a` preserves. A block device has none, and that of a
// preallocated file changes whenever a guest's process opens it, so these are hashed in full.
func Stamp(f *os.File, size int64, allocated bool, progress func() error) (string, error) {
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if info.Mode().IsRegular() && !allocated {
		return fmt.Sprintf("%d bytes, changed %d", info.Size(), info.ModTime().UnixNano()), nil
	}
	const piece = 1 << 20
	sum, buf := xxh3.New(), make([]byte, piece)
	for at := int64(0); at < size; at += piece {
		if _, err := io.CopyBuffer(sum, io.NewSectionReader(f, at, min(piece, size-at)), buf); err != nil {
			return "", err
		}
		if err := progress(); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d bytes, xxh3 %x", size, sum.Sum128().Bytes()), nil
}
