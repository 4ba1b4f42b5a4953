package disks

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// A command that works on a stopped guest's disk file needs no daemon, but the background copy to the second host
// holds the file's lock. The command therefore takes a shared lock on the guest's directory, which stops the copy.

// reserveTimeout is how long a copy may take to release a disk. A running guest never does.
const reserveTimeout = 5 * time.Second

// Reserve keeps the background copy away from a guest's disk until release is called. It does nothing for other files.
// The caller must still lock the file, which fails if it remains in use.
func Reserve(disk string) (release func()) {
	if created, _ := Created(filepath.Dir(disk)); created == 0 {
		return func() {}
	}
	dir, err := os.Open(filepath.Dir(disk))
	if err != nil {
		return func() {}
	}
	for end := time.Now().Add(reserveTimeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if unix.Flock(int(dir.Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil && !locked(disk) {
			break
		}
	}
	return func() { dir.Close() }
}

// Reserved reports whether a command has reserved one of the disks in a guest's directory.
func Reserved(dir string) bool { return locked(dir) }

func locked(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return errors.Is(err, unix.EWOULDBLOCK)
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // a child between fork and exec would keep it
	return false
}
