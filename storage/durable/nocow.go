package durable

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// NoCOWFlag is FS_NOCOW_FL.
const NoCOWFlag = 0x00800000

func onBtrfs(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.BTRFS_SUPER_MAGIC
}

// DisableCOW makes a file on Btrfs overwritable while the file system is full. With copy-on-write every overwrite needs
// new space, however much was preallocated. The attribute can be set only on an empty file, so the file is replaced by
// a copy, and must not be in use.
//
// It is best effort: a file that is missing, on another file system or can't be copied stays as it is.
func DisableCOW(path string) {
	if !onBtrfs(path) {
		return
	}
	old, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer old.Close()
	flags, err := unix.IoctlGetUint32(int(old.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil || flags&NoCOWFlag != 0 || unix.Flock(int(old.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return
	}
	temp := path + ".nocow"
	_ = os.Remove(temp) // left by a crash
	if copyWithoutCOW(temp, old) != nil || Rename(temp, path) != nil {
		_ = os.Remove(temp)
	}
}

func copyWithoutCOW(path string, src *os.File) error {
	info, err := src.Stat()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, NoCOWFlag)
	if err == nil {
		_, err = io.Copy(struct{ io.Writer }{f}, io.LimitReader(src, info.Size())) // copy_file_range would share extents
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// OpenInPlace opens or creates a private file that must remain overwritable on a full file system. See DisableCOW.
func OpenInPlace(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	f.Close()
	DisableCOW(path)
	return os.OpenFile(path, os.O_RDWR, 0)
}
