package filerestore

import (
	"io"
	"os"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

const (
	holeBytes  = 4 << 10 // the smallest hole, and roughly the space of an inode and its name
	chunkBytes = 1 << 20 // size of a write, and the interval between checks of the free space
)

// sparseWriter writes files with holes in place of zeros, and fails when only the file system's reserve is left.
type sparseWriter struct {
	checkSpace func() error
	credit     int // bytes that may be written before the next check
	chunk      [chunkBytes]byte
}

// spend accounts for bytes about to be written, and checks the free space when the credit runs out.
func (w *sparseWriter) spend(bytes int) error {
	if w.credit -= bytes; w.credit >= 0 {
		return nil
	}
	w.credit = chunkBytes - bytes
	return w.checkSpace()
}

// fill writes size bytes to an empty file.
func (w *sparseWriter) fill(f *os.File, content io.Reader, size int64) error {
	for at := int64(0); at < size; at += chunkBytes {
		chunk := w.chunk[:min(chunkBytes, size-at)]
		if _, err := io.ReadFull(content, chunk); err != nil {
			return err
		}
		for start := 0; start < len(chunk); {
			end := start
			for end < len(chunk) && !blockfile.IsZero(chunk[end:min(end+holeBytes, len(chunk))]) {
				end = min(end+holeBytes, len(chunk))
			}
			if end > start {
				if err := w.spend(end - start); err != nil {
					return err
				}
				if _, err := f.WriteAt(chunk[start:end], at+int64(start)); err != nil {
					return err
				}
			}
			start = end + holeBytes
		}
	}
	return f.Truncate(size)
}
