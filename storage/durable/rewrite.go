package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// spareSuffix is the suffix of the file that receives the next content.
const spareSuffix = ".next"

// inlineLimit is the size from which Btrfs no longer stores a file in its metadata, where every overwrite needs free space.
const inlineLimit = 4096

// Rewrite is WriteFile for a small file that must be writable on a full disk. It keeps a spare file and exchanges the
// two, so that only the first call needs disk space. On Btrfs it pads data with spaces, so the format must allow that,
// as JSON does.
func Rewrite(path string, data []byte, perm fs.FileMode) error {
	spare := path + spareSuffix
	if onBtrfs(filepath.Dir(path)) {
		data = append(bytes.Clone(data), bytes.Repeat([]byte{' '}, max(0, inlineLimit-len(data)))...)
		defer func() {
			if info, err := os.Lstat(spare); err == nil && info.Size() < inlineLimit {
				_ = WriteFile(spare, data, perm) // without it the next call needs space
			}
			DisableCOW(path)
			DisableCOW(spare)
		}()
	}
	err := exchange(path, spare, data)
	if err == nil {
		return SyncDir(filepath.Dir(path))
	}
	if err := WriteFile(path, data, perm); err != nil {
		return err
	}
	if errors.Is(err, fs.ErrNotExist) { // otherwise the file system can't exchange names, or is failing
		_ = os.WriteFile(spare, data, perm) // without it the next call needs space
	}
	return nil
}

// exchange durably writes the spare file, and exchanges the two names.
func exchange(path, spare string, data []byte) error {
	f, err := os.OpenFile(spare, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Truncate(int64(len(data)))
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, spare, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE); err != nil {
		return fmt.Errorf("exchange %s and %s: %w", spare, path, err)
	}
	return nil
}
