// Package space budgets the free space of a file system. Each kind of writer stops at its own limit, so that running
// guests are the last to run out:
//
//	Reserve      jobs: imports, uploads, snapshots, restores, disk moves, scratch files. They also count each other's Claims
//	SharedLimit  guests that overwrite blocks which they share with snapshots or clones
//	Floor        the memory of suspended guests, and copies of sealed logs
//	0            all other writes of guests, and the cluster's own logs
package space

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Reserve returns how many bytes jobs leave free on a file system of the given size.
func Reserve(total uint64) uint64 { return min(max(total/20, 128<<20), total/5, 10<<30) }

// SharedLimit returns how many bytes copy-on-write leaves free.
func SharedLimit(total uint64) uint64 { return Reserve(total) / 2 }

// Floor returns how many bytes only guests and the cluster's own logs may use.
func Floor(total uint64) uint64 { return min(SharedLimit(total), 1<<30) }

// Budget is the state of the file system of Path. Members send it to each other.
type Budget struct {
	Path       string `json:"path"`
	FreeBytes  uint64 `json:"free_bytes"` // for unprivileged processes, such as those of guests
	TotalBytes uint64 `json:"total_bytes"`
	// ClaimedBytes is what running jobs have yet to write.
	ClaimedBytes uint64 `json:"claimed_bytes,omitempty"`
	Device       uint64 `json:"device,omitempty"`
}

// Of returns the budget for a directory, which need not exist yet.
func Of(dir string) (Budget, error) {
	c, err := Open(dir)
	if err != nil {
		return Budget{}, err
	}
	defer c.Close()
	return c.Budget()
}

// OfFile returns the sizes of an open file's file system, without claims. It makes one system call.
func OfFile(f *os.File) (Budget, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &st); err != nil {
		return Budget{}, fmt.Errorf("check the free space for %s: %w", f.Name(), err)
	}
	return Budget{Path: f.Name(), FreeBytes: st.Bavail * uint64(st.Bsize), TotalBytes: st.Blocks * uint64(st.Bsize)}, nil
}

// Allocated returns the disk space that a regular file uses, or 0 for other files.
func Allocated(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok && info.Mode().IsRegular() {
		return uint64(st.Blocks) * 512
	}
	return 0
}

// Used returns the space that a file or the files in a directory take, by device. It follows links.
func Used(path string) map[uint64]uint64 {
	paths, used := []string{path}, map[uint64]uint64{}
	entries, _ := os.ReadDir(path)
	for _, e := range entries {
		paths = append(paths, filepath.Join(path, e.Name()))
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			used[info.Sys().(*syscall.Stat_t).Dev] += Allocated(info)
		}
	}
	return used
}

// Above returns the free space beyond a limit.
func (b Budget) Above(limit func(total uint64) uint64) uint64 {
	return b.FreeBytes - min(b.FreeBytes, limit(b.TotalBytes))
}

// Available returns how many bytes a new job may write.
func (b Budget) Available() uint64 { return b.Above(Reserve) - min(b.Above(Reserve), b.ClaimedBytes) }

// CheckFits returns an error if a new job can't write that many bytes.
func (b Budget) CheckFits(bytes uint64) error {
	return b.CheckFitsWithReserve(bytes, Reserve(b.TotalBytes))
}

// CheckFitsWithReserve is CheckFits with another reserve.
func (b Budget) CheckFitsWithReserve(bytes, reserve uint64) error {
	if b.FreeBytes >= bytes && b.FreeBytes-bytes >= reserve+b.ClaimedBytes {
		return nil
	}
	return shortage{b, bytes, reserve}
}

// Exhausted returns an error if running jobs have to stop.
func (b Budget) Exhausted() error {
	b.ClaimedBytes = 0
	return b.CheckFits(0)
}

type shortage struct {
	Budget
	needed, reserve uint64
}

func (s shortage) Unwrap() error { return unix.ENOSPC }

func (s shortage) Error() string {
	text := "not enough disk space: "
	if s.needed > 0 {
		text += fmt.Sprintf("about %s are needed, ", textfmt.Size(s.needed))
	}
	text += fmt.Sprintf("%s are free in %s", textfmt.Size(s.FreeBytes), s.Path)
	if s.ClaimedBytes > 0 {
		text += fmt.Sprintf(", running jobs still need %s", textfmt.Size(s.ClaimedBytes))
	}
	if s.reserve > 0 {
		text += fmt.Sprintf(", and %s are reserved for guests", textfmt.Size(s.reserve))
	}
	return text + ": free up disk space (`pollux storage` shows what uses it)"
}

// Need is what a job writes to one file system.
type Need struct {
	Budget
	Bytes uint64 `json:"bytes"`
}

// Needs has one Need for each file system of one host.
type Needs []Need

// With returns the sum of the needs, by file system.
func (n Needs) With(more ...Need) Needs {
	n = slices.Clone(n)
	for _, m := range more {
		if i := slices.IndexFunc(n, func(o Need) bool { return o.Device == m.Device }); i >= 0 {
			n[i].Bytes += m.Bytes
		} else {
			n = append(n, m)
		}
	}
	return n
}

// Check returns an error for the first need that its budget does not cover.
func (n Needs) Check() (err error) {
	for _, need := range n {
		err = cmp.Or(err, need.CheckFits(need.Bytes))
	}
	return err
}

// Largest returns the need with the most bytes.
func (n Needs) Largest() Need {
	if len(n) == 0 {
		return Need{}
	}
	return slices.MaxFunc(n, func(a, b Need) int { return cmp.Compare(a.Bytes, b.Bytes) })
}
