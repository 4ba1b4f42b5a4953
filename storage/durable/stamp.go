package durable

import (
	"fmt"
	"io"
	"os"

	"github.com/zeebo/xxh3"
)

// Stamp is a text that is another one once anybody has written to a disk of so many bytes. goOn is asked now and then, and its error ends the work.
//
// A file has the time of its last change, which a copy with `cp -a` keeps. A block device has none, and that of a file whose space is allocated changes
// whenever a guest's process opens it: these are read whole.
func Stamp(f *os.File, size int64, allocated bool, goOn func() error) (string, error) {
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
		if err := goOn(); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d bytes, xxh3 %x", size, sum.Sum128().Bytes()), nil
}
