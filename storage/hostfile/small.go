package hostfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// maxSmallBytes exceeds the size of every file that ReadSmall is meant for.
const maxSmallBytes = 64 << 10

// ErrNoFile means that a path is not a regular file.
var ErrNoFile = errors.New("is not a file")

// ReadSmall reads a file from a directory that a guest's process can write to. A compromised process must not be able
// to make the reader, which is root, follow a link, block on a pipe or read endlessly.
func ReadSmall(path string) ([]byte, fs.FileInfo, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENXIO) { // a link; a socket
		return nil, nil, fmt.Errorf("%s %w: %w", path, ErrNoFile, err)
	}
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, fmt.Errorf("%s %w", path, ErrNoFile)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxSmallBytes))
	return b, info, err
}
