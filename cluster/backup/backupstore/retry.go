package backupstore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const (
	// retryTimeout is how long an I/O error is retried. It is shorter than the time a host has to answer a request.
	retryTimeout = 15 * time.Second
	retryDelay   = 500 * time.Millisecond
)

// definite are the errnos with which a working file system answers.
var definite = []unix.Errno{
	unix.ENOENT, unix.ENOTDIR, unix.EISDIR, unix.ELOOP, unix.ENXIO, unix.ENAMETOOLONG, unix.EINVAL, unix.EBADMSG, unix.EUCLEAN,
	unix.ENOSPC, unix.EDQUOT, unix.EROFS, unix.EXDEV, unix.EOPNOTSUPP,
}

// IsUnreadable reports whether an error is a failure of the storage, which implies nothing about the files on it.
func IsUnreadable(err error) bool {
	var errno unix.Errno
	return errors.Is(err, fsproxy.ErrUnavailable) || !errors.Is(err, ErrDamaged) && errors.As(err, &errno) && !slices.Contains(definite, errno)
}

// Retrier retries the failed reads of a file, to distinguish damage from an outage. It is safe for concurrent use.
type Retrier struct {
	File fsproxy.File // if nil, no I/O error counts as damage

	noWait     bool // the storage has just failed for retryTimeout
	badSectors atomic.Bool
}

// Retry is Retrier.Do for an operation on a directory.
func Retry[T any](op func() (T, error)) (T, error) { return retryWith(new(Retrier), op) }

func retryWith[T any](r *Retrier, op func() (T, error)) (result T, err error) {
	err = r.Do(func() (err error) { result, err = op(); return err })
	return result, err
}

// Do calls read until it succeeds or its failure is repeatable. Bad data is read twice. An I/O error is retried for
// retryTimeout, and then returned as fsproxy.ErrUnavailable, or as ErrDamaged if it is a bad sector.
func (r *Retrier) Do(read func() error) error {
	var deadline time.Time
	for reread, responded := false, false; ; {
		err := read()
		switch {
		case IsUnreadable(err) && !errors.Is(err, fsproxy.ErrUnavailable) && !errors.Is(err, fs.ErrPermission):
		case IsDamage(err) && !reread:
			reread = true
			r.dropCache()
			continue
		default:
			return err
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(retryTimeout)
		}
		expired := r.noWait || time.Now().After(deadline)
		// A soft NFS mount also returns EIO. A sector is bad only if the file can be read both before and after it fails.
		if errors.Is(err, unix.EIO) && (expired && !r.noWait || r.badSectors.Load()) && r.responds() {
			if responded {
				r.badSectors.Store(true)
				return fmt.Errorf("%w: %w", ErrDamaged, err)
			}
			responded = true
			continue
		}
		if responded = false; expired {
			return fmt.Errorf("%w: %v", fsproxy.ErrUnavailable, err.Error()) // not wrapped: IsDamage would match EIO
		}
		time.Sleep(retryDelay)
	}
}

func (r *Retrier) dropCache() { fsproxy.Fadvise(r.File, 0, 0, unix.FADV_DONTNEED) }

// responds reports whether the storage delivers the first or the last byte of the file.
func (r *Retrier) responds() bool {
	if r.File == nil {
		return false
	}
	r.dropCache()
	readable := func(at int64) bool { n, _ := r.File.ReadAt(make([]byte, 1), at); return n == 1 }
	info, err := r.File.Stat()
	return err == nil && (readable(0) || readable(info.Size()-1))
}
