// Package imagestore keeps a host's copies of library images, each in a file named by its SHA-256 checksum.
//
// A file has no name until it is complete, verified and durable, so neither an error nor a crash leaves a part of it.
package imagestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	bufferBytes = 256 << 10
	// recheckBytes is how much is written between two checks of the disk space, which others may take meanwhile.
	recheckBytes = 32 << 20
)

// ErrChecksum means that content differs from its checksum.
var ErrChecksum = errors.New("checksum mismatch")

// Store is a directory of images.
type Store struct {
	dir     string
	reserve uint64

	mu   sync.Mutex
	pins map[string]int // files that Sweep leaves alone
}

// New returns the store in dir, which is created by the first write. A reserve other than 0 replaces the file system's.
func New(dir string, reserve uint64) *Store {
	return &Store{dir: dir, reserve: reserve, pins: map[string]int{}}
}

// Path returns the file of an image.
func (s *Store) Path(sum string) string { return filepath.Join(s.dir, sum) }

// Fits checks that the budget has size more bytes. With 0 it checks only that the reserve is free.
func (s *Store) Fits(size int64) error {
	b, err := space.Of(s.dir)
	if size == 0 {
		b.ClaimedBytes = 0
	}
	return cmp.Or(err, s.fits(b, size))
}

func (s *Store) fits(b space.Budget, size int64) error {
	err := b.CheckFitsWithReserve(uint64(size), cmp.Or(s.reserve, space.Reserve(b.TotalBytes)))
	if err == nil {
		return nil
	}
	if s.reserve != 0 {
		err = fmt.Errorf("%w, or lower image_reserve_mib under [files]", err)
	}
	return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
}

// Write stores size bytes of r. want is their checksum, or empty. Sweep keeps the file until unpin is called.
func (s *Store) Write(ctx context.Context, r io.Reader, size int64, want string) (sum string, unpin func(), err error) {
	if err := durable.MkdirAll(s.dir, 0o700); err != nil {
		return "", nil, err
	}
	f, err := os.OpenFile(s.dir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
	if err != nil {
		return "", nil, fmt.Errorf("create a temporary file: %w", err)
	}
	defer f.Close()
	if sum, err = s.copyAndHash(ctx, f, r, size); err != nil {
		return "", nil, err
	}
	if want != "" && sum != want {
		return "", nil, fmt.Errorf("%w: expected SHA-256 %s, but the data has %s", ErrChecksum, want, sum)
	}
	if err := f.Sync(); err != nil {
		return "", nil, err
	}
	unpin = s.Pin(sum)
	if err := s.link(ctx, f, sum); err != nil {
		unpin()
		return "", nil, err
	}
	return sum, unpin, nil
}

func (s *Store) copyAndHash(ctx context.Context, f *os.File, r io.Reader, size int64) (sum string, err error) {
	left, nextCheck := size, size
	claim, err := space.Open(s.dir)
	if err != nil {
		return "", err
	}
	defer claim.Close()
	var flusher durable.Flusher
	hash, buffer := sha256.New(), make([]byte, bufferBytes)
	for left > 0 {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		if left <= nextCheck {
			if err := claim.TakeIf(uint64(left), func(b space.Budget) error { return s.fits(b, left) }); err != nil {
				return "", err
			}
			nextCheck -= recheckBytes
		}
		n, err := io.ReadFull(r, buffer[:min(left, bufferBytes)])
		if err != nil {
			return "", fmt.Errorf("the transfer was interrupted after %d of %d bytes: %w", size-left+int64(n), size, err)
		}
		if _, err := f.Write(buffer[:n]); err != nil {
			return "", err
		}
		hash.Write(buffer[:n])
		left -= int64(n)
		claim.Set(uint64(left))
		if err := flusher.Wrote(f, n); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// link names a file, unless an intact one has that name.
func (s *Store) link(ctx context.Context, f *os.File, sum string) error {
	if s.Verify(ctx, sum) != nil {
		err := unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", f.Fd()), unix.AT_FDCWD, s.Path(sum), unix.AT_SYMLINK_FOLLOW)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return &fs.PathError{Op: "link", Path: s.Path(sum), Err: err}
		}
	}
	return errors.Join(ctx.Err(), durable.SyncDir(s.dir))
}

// Verify reads a file, and deletes it if it is damaged.
func (s *Store) Verify(ctx context.Context, sum string) error {
	f, err := os.Open(s.Path(sum))
	if err != nil {
		return err
	}
	defer f.Close()
	hash := sha256.New()
	for err == nil {
		if _, err = io.CopyN(hash, f, recheckBytes); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err == io.EOF && hex.EncodeToString(hash.Sum(nil)) == sum {
		return nil
	}
	return errors.Join(fmt.Errorf("%s: %w", f.Name(), ErrChecksum), os.Remove(f.Name()))
}

// Pin protects a file from Sweep.
func (s *Store) Pin(sum string) (unpin func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[sum]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.pins[sum]--; s.pins[sum] == 0 {
			delete(s.pins, sum)
		}
	}
}

// List returns the sizes of the files by checksum.
func (s *Store) List() (map[string]int64, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && images.IsChecksum(e.Name()) {
			sizes[e.Name()] = info.Size()
		}
	}
	return sizes, nil
}

// Sweep deletes a file unless it is pinned or listed. listed is called with pinning blocked, so a file that stays
// pinned until it is listed is never deleted.
func (s *Store) Sweep(sum string, listed func() bool) error {
	f, err := os.Open(s.Path(sum))
	if err != nil {
		return err
	}
	defer f.Close() // which frees the blocks, outside the lock
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pins[sum] > 0 || listed() {
		return nil
	}
	return os.Remove(f.Name())
}
