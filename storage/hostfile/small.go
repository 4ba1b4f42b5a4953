package hostfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// smallMax is more than any file has that ReadSmall is for, in bytes.
const smallMax = 64 << 10

// ErrNoFile says that something else than a file is where one should be.
var ErrNoFile = errors.New("is not a file")

// ReadSmall reads a file from a directory that a guest's own process writes to. Whoever has that process in his hand must not be able to have
// the reader, which is root, follow a link, wait for a pipe or read for ever.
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
	b, err := io.ReadAll(io.LimitReader(f, smallMax))
	return b, info, err
}
