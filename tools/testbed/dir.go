package testbed

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// A session's directory has this prefix, and a lock file that the session holds while it runs.
const (
	dirPrefix = "pollux-demo-"
	lockName  = "lock"
	// keptPrefix is the prefix of directories that a session has kept.
	keptPrefix = "pollux-failed-"
)

// KeptPattern matches the names of directories that Dir.Keep leaves behind.
const KeptPattern = keptPrefix + "*"

// maxDirBytes leaves space in a socket path for a machine's suffix: /a/run/guests/NAME-INCARNATION.sock.
const maxDirBytes = 50

// Dir is a session's directory.
type Dir struct {
	Path string
	lock *os.File
}

// NewDir creates a session directory in parent, or in the temporary directory if parent is empty. It also removes the
// directories of sessions that were killed before they could clean up.
func NewDir(parent string) (*Dir, error) {
	if parent == "" {
		if parent = os.TempDir(); len(parent)+len(dirPrefix)+12 > maxDirBytes {
			parent = "/tmp"
		}
	}
	removeAbandoned(parent)
	path, err := os.MkdirTemp(parent, dirPrefix)
	if err != nil {
		return nil, fmt.Errorf("create the demo directory: %w", err)
	}
	if len(path) > maxDirBytes {
		os.Remove(path)
		return nil, fmt.Errorf("%s is too long: socket paths would exceed 107 bytes; choose another directory", path)
	}
	lock, err := os.OpenFile(filepath.Join(path, lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err == nil {
		err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err != nil {
		os.RemoveAll(path)
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return &Dir{Path: path, lock: lock}, nil
}

// Remove removes the directory and its contents.
func (d *Dir) Remove() error {
	err := os.RemoveAll(d.Path)
	d.lock.Close()
	return err
}

// Keep renames the directory so that later sessions do not remove it, and returns the new path. It deletes the guests'
// disks and journals.
func (d *Dir) Keep() (string, error) {
	for _, large := range []string{"*.raw", "journal"} {
		files, _ := filepath.Glob(filepath.Join(d.Path, "*", "state", "guests", "*", large)) // the pattern is valid
		for _, f := range files {
			os.Remove(f)
		}
	}
	kept := filepath.Join(filepath.Dir(d.Path), keptPrefix+filepath.Base(d.Path)[len(dirPrefix):])
	err := os.Rename(d.Path, kept)
	d.lock.Close()
	return kept, err
}

// removeAbandoned removes the directories of dead sessions. It skips those that it cannot remove, such as another
// user's.
func removeAbandoned(parent string) {
	dirs, err := filepath.Glob(filepath.Join(parent, dirPrefix+"*"))
	if err != nil {
		return
	}
	for _, dir := range dirs {
		info, err := os.Lstat(dir)
		// A new directory may not be locked yet.
		if err != nil || !info.IsDir() || time.Since(info.ModTime()) < 10*time.Second {
			continue
		}
		lock, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR, 0)
		if err != nil {
			if os.IsNotExist(err) {
				os.RemoveAll(dir)
			}
			continue
		}
		if unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			os.RemoveAll(dir)
		}
		lock.Close()
	}
}
