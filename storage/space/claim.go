package space

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// A claim is a read lock on a byte range of the file system's top directory, one byte for each unit. So the daemon and
// commands see each other's claims without writing to a disk that may be full, and a claim ends with its process.
const (
	unit     = 1 << 20
	slotSize = 1 << 30 // in units, which limits a claim
	slots    = 1 << 32
	// maxClaims bounds the search for claims.
	maxClaims = 1024
)

// Claim is the space that a running job has yet to write to one file system. Its methods are safe for concurrent use,
// except Close.
type Claim struct {
	path     string
	dir, top *os.File
	device   uint64
	start    int64
}

// Open returns an empty claim for a directory, which need not exist yet.
func Open(path string) (*Claim, error) {
	dir, device, err := openDir(path)
	for at := path; errors.Is(err, fs.ErrNotExist) && at != filepath.Dir(at); {
		at = filepath.Dir(at)
		dir, device, err = openDir(at)
	}
	if err != nil {
		return nil, fmt.Errorf("check the free space in %s: %w", path, err)
	}
	return &Claim{path: path, dir: dir, top: openTop(dir, device), device: device, start: (1 + rand.Int64N(slots)) * slotSize}, nil
}

func openDir(path string) (*os.File, uint64, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, 0, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, st.Dev, nil
}

// openTop returns the highest readable directory on the same device, which may be dir itself.
func openTop(dir *os.File, device uint64) *os.File {
	top := dir
	path, _ := filepath.Abs(dir.Name())
	for path, _ = filepath.EvalSymlinks(path); filepath.IsAbs(path) && path != "/"; path = filepath.Dir(path) {
		parent, on, err := openDir(filepath.Dir(path))
		if err != nil {
			break
		}
		if on != device {
			parent.Close()
			break
		}
		if top != dir {
			top.Close()
		}
		top = parent
	}
	return top
}

// Close releases the claim.
func (c *Claim) Close() {
	c.Set(0) // a child process shares the lock between fork and exec
	c.top.Close()
	c.dir.Close()
}

// Budget returns the file system's budget, counting all claims but this one.
func (c *Claim) Budget() (Budget, error) {
	b, err := OfFile(c.dir)
	b.Path, b.Device, b.ClaimedBytes = c.path, c.device, ClaimedOn(c.top)
	return b, err
}

// Take claims bytes if the budget has them.
func (c *Claim) Take(bytes uint64) error {
	return c.TakeIf(bytes, func(b Budget) error { return b.CheckFits(bytes) })
}

// TakeIf claims bytes unless check fails. Two jobs that claim at the same instant see each other; both then back off
// and retry.
func (c *Claim) TakeIf(bytes uint64, check func(Budget) error) error {
	fits := func() error {
		b, err := c.Budget()
		return cmp.Or(err, check(b))
	}
	for {
		if err := fits(); err != nil {
			return err
		}
		if c.Set(bytes); fits() == nil {
			return nil
		}
		c.Set(0)
		time.Sleep(rand.N(10 * time.Millisecond)) // random, so that the jobs do not collide again
	}
}

// Set changes the claim unconditionally. On a file system without locks it does nothing; jobs still stop at the reserve.
func (c *Claim) Set(bytes uint64) {
	units := int64(min(bytes/unit, slotSize-1))
	if units > 0 {
		_ = unix.FcntlFlock(c.top.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: c.start, Len: units})
	}
	_ = unix.FcntlFlock(c.top.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK, Start: c.start + units})
}

// Check fails once the file system is down to its reserve.
func (c *Claim) Check() error {
	b, err := OfFile(c.dir)
	b.Path = c.path
	return cmp.Or(err, b.Exhausted())
}

// ClaimedOn adds up the claims that were made on a directory as the top of its file system. In a sandbox that is a bind
// mount.
func ClaimedOn(top *os.File) (bytes uint64) {
	ranges := [][2]int64{{slotSize, (slots + 1) * slotSize}}
	for i := 0; i < len(ranges) && i < 2*maxClaims; i++ {
		from, end := ranges[i][0], ranges[i][1]
		lock := unix.Flock_t{Type: unix.F_WRLCK, Start: from, Len: end - from}
		if from >= end || unix.FcntlFlock(top.Fd(), unix.F_OFD_GETLK, &lock) != nil || lock.Type == unix.F_UNLCK || lock.Start < from || lock.Len >= slotSize {
			continue
		}
		bytes += uint64(lock.Len) * unit
		ranges = append(ranges, [2]int64{from, lock.Start}, [2]int64{lock.Start + slotSize, end})
	}
	return bytes
}
