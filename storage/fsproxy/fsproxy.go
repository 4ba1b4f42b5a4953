// Package fsproxy accesses directories through a helper process, so that a hung file server can't block this one.
// Goroutines are not enough: every child inherits a process's descriptors and waits in execve for their flush, and a
// process can't exit while one of its threads waits for the server.
//
// There is one helper per process, started on demand. Each Open is a session with its own connection, on which
// operations run one at a time. A session that has failed stays failed, so nothing is written or deleted based on an
// operation that got no response.
package fsproxy

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/durable"
)

// ErrUnavailable is the error of a failed session. It implies nothing about the files.
var ErrUnavailable = errors.New("the file system does not respond")

// Dir is an os.Root in this process or in the helper. What it has opened stays usable after Close.
type Dir interface {
	Name() string
	Open(name string) (File, error)
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	OpenRoot(name string) (Dir, error)
	Lstat(name string) (fs.FileInfo, error)
	Mkdir(name string, perm fs.FileMode) error
	MkdirAll(name string, perm fs.FileMode) error
	Remove(name string) error
	RemoveAll(name string) error
	Rename(from, to string) error
	Chtimes(name string, atime, mtime time.Time) error
	FS() fs.FS
	Close() error
	// Err wraps ErrUnavailable once the session has failed. Check it before treating other errors as damage.
	Err() error
}

// Target is a directory for backups.
type Target interface {
	Dir
	// Space returns the available and the total bytes. Both are 0 if the storage has no known limit.
	Space() (free, total uint64, err error)
	// MountPoint returns the topmost directory on the same file system, or "" if it is not on one.
	MountPoint() (string, error)
	// Stalled returns how long the storage has left a request unanswered.
	Stalled() time.Duration
}

// Retainer is a Dir in object storage, which can lock files.
type Retainer interface {
	// Retain makes a file undeletable until at least a time. For a file that is still to be renamed, that takes effect
	// with the rename.
	Retain(name string, until time.Time) error
	// CheckRetain returns an error if the storage is not set up for that.
	CheckRetain() error
	// Upload creates a file of any size, which is locked until a time unless that is zero.
	Upload(name string, from *io.SectionReader, retainUntil time.Time) error
}

// ErrRetained means that a Retainer refuses to delete a file.
var ErrRetained = errors.New("the storage still locks it")

// File is an *os.File or a file in the helper.
type File interface {
	fs.File
	io.WriteSeeker
	io.ReaderAt
	io.WriterAt
	Name() string
	Truncate(size int64) error
	Sync() error
}

type localDir struct{ *os.Root }

// Local wraps the result of opening an os.Root.
func Local(root *os.Root, err error) (Dir, error) {
	if err != nil {
		return nil, err
	}
	return localDir{root}, nil
}

func (d localDir) Err() error                        { return nil }
func (d localDir) OpenRoot(name string) (Dir, error) { return Local(d.Root.OpenRoot(name)) }
func (d localDir) Open(name string) (File, error)    { return d.OpenFile(name, os.O_RDONLY, 0) }

func (d localDir) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := d.Root.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// SyncDir makes a directory's entries durable, if the file system supports that.
func SyncDir(root Dir, name string) error {
	if _, isObjectStore := root.(Retainer); isObjectStore { // it has no directories
		return root.Err()
	}
	dir, err := root.Open(name)
	if err != nil {
		return err
	}
	if err = errors.Join(dir.Sync(), dir.Close()); errors.Is(err, unix.EINVAL) {
		return nil
	}
	return err
}

// SameFile is os.SameFile, also for results from the helper.
func SameFile(a, b fs.FileInfo) bool {
	x, y := a.Sys().(*syscall.Stat_t), b.Sys().(*syscall.Stat_t)
	return x.Dev == y.Dev && x.Ino == y.Ino
}

// Flock is flock(2).
func Flock(f File, how int) error {
	switch f := f.(type) {
	case *os.File:
		return unix.Flock(int(f.Fd()), how)
	case *remoteFile:
		return f.do(request{Op: opFlock, Flag: how})
	}
	return errors.ErrUnsupported
}

// Fadvise is posix_fadvise(2). It is only advice, so errors are ignored.
func Fadvise(f File, offset, length int64, advice int) {
	switch f := f.(type) {
	case *os.File:
		_ = unix.Fadvise(int(f.Fd()), offset, length, advice)
	case *remoteFile:
		_ = f.do(request{Op: opFadvise, Offset: offset, Length: length, Flag: advice})
	case interface{ DropCache() }:
		if advice == unix.FADV_DONTNEED {
			f.DropCache()
		}
	}
}

// RemoveIfAbandoned has the helper remove a file if its session fails while the file and its directory are open, unless
// it has been renamed.
func RemoveIfAbandoned(f File) {
	if f, ok := f.(*remoteFile); ok {
		_ = f.do(request{Op: opTemporary}) // the next operation fails, too
	}
}

// Flusher is a durable.Flusher for one File.
type Flusher struct {
	local   durable.Flusher
	pending int
}

// Wrote is called after n bytes were written.
func (w *Flusher) Wrote(f File, n int) error {
	if f, ok := f.(*os.File); ok {
		return w.local.Wrote(f, n)
	}
	if w.pending += n; w.pending < durable.WritebackBytes {
		return nil
	}
	n, w.pending = w.pending, 0
	return f.(*remoteFile).do(request{Op: opFlush, Length: int64(n)})
}
