// Package durable makes files and directory entries survive a power loss. A file that was fsynced can still be lost if
// its directory, or one above it, was not.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"
)

// SyncDir makes a directory's entries durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("sync the directory %s: %w", dir, err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync the directory %s: %w", dir, err)
	}
	return nil
}

// MkdirAll is like os.MkdirAll, but durable. It also syncs the entry of an existing directory, whose creator may have
// crashed before doing so.
func MkdirAll(dir string, perm fs.FileMode) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if parent == dir {
		return nil
	}
	switch info, err := os.Stat(dir); {
	case err == nil && !info.IsDir():
		return fmt.Errorf("create the directory %s: there is a file of this name", dir)
	case errors.Is(err, fs.ErrNotExist):
		if err := MkdirAll(parent, perm); err != nil {
			return err
		}
		if err := os.Mkdir(dir, perm); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create the directory %s: %w", dir, err)
		}
	case err != nil:
		return fmt.Errorf("create the directory %s: %w", dir, err)
	}
	err := SyncDir(parent)
	if errors.Is(err, fs.ErrPermission) {
		return nil // we have no access to the parent, so we did not create dir
	}
	return err
}

// WriteFile replaces a file atomically. After a power loss it has the old or the new content, and the new one if
// WriteFile had returned.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	// renameio syncs the file before the rename, but not the directory after it.
	if err := renameio.WriteFile(path, data, perm); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// Unused returns the first of name(1), name(2) and so on that does not exist.
func Unused(name func(n int) string) (string, error) {
	for n := 1; ; n++ {
		path := name(n)
		switch _, err := os.Lstat(path); {
		case errors.Is(err, fs.ErrNotExist):
			return path, nil
		case err != nil:
			return "", fmt.Errorf("find an unused name: %w", err)
		}
	}
}

// Rename moves a file or a directory, durably.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := SyncDir(filepath.Dir(to)); err != nil || filepath.Dir(from) == filepath.Dir(to) {
		return err
	}
	return SyncDir(filepath.Dir(from))
}

// IsNoSpace reports whether err means that the disk is full or over quota, as opposed to faulty.
func IsNoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
