package disks

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// CheckFileSize returns an error if the file system of dir can't hold a file of that size, however much space is free.
func CheckFileSize(dir string, bytes uint64) error {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil // it can't be tested without leaving traces
	}
	f := os.NewFile(uintptr(fd), dir)
	defer f.Close()
	if err := f.Truncate(int64(bytes)); errors.Is(err, unix.EFBIG) || errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("the file system of %s does not support files of %d bytes: give the guest several smaller disks, or a block device", dir, bytes)
	}
	return nil
}
