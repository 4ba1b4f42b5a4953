package store

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

const (
	// directMinBytes is the size from which bypassing the page cache pays (BenchmarkDirectIO).
	directMinBytes = 256 << 10
	// A buffered write waits for all direct transfers in flight. So one that takes directMaxLatency turns them off for
	// directBackoff.
	directMaxLatency = 100 * time.Millisecond
	directBackoff    = 30 * time.Second
)

// directIO lets large concurrent transfers bypass the page cache, which costs a copy and serializes writes on the inode
// lock. A single transfer stays buffered, because only readahead and writeback would keep the device busy.
//
// It is used only on XFS, which invalidates the cached range before and after a direct write and excludes buffered
// writes meanwhile, so buffered readers see the new data. An fsync of the other descriptor covers these writes too.
type directIO struct {
	file   *os.File // nil if all I/O is buffered
	block  int64
	large  atomic.Int32 // eligible transfers in flight
	paused atomic.Bool
	batch  atomic.Bool // a replica writes in parallel, so no transfer is alone and no buffered write waits
}

// open reopens f for direct I/O, if that is possible. A confined process can't.
func (d *directIO) open(f *os.File) {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) == nil && fs.Type == unix.XFS_SUPER_MAGIC {
		d.block = max(fs.Bsize, page)
		d.file, _ = os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), os.O_RDWR|unix.O_DIRECT, 0)
	}
}

func (d *directIO) suits(p []byte, offset int64) bool {
	return d.file != nil && len(p) >= directMinBytes && blockfile.Aligned(p, offset, d.block)
}

func (d *directIO) readAt(buffered *os.File, p []byte, offset int64) (int, error) {
	return d.transfer(blockfile.ReadAt, buffered, p, offset, func() bool {
		var stat unix.Cachestat_t
		err := unix.Cachestat(uint(buffered.Fd()), &unix.CachestatRange{Off: uint64(offset), Len: uint64(len(p))}, &stat, 0) // Linux 6.5
		return err == nil && stat.Dirty == 0 && stat.Cache < uint64(len(p)/page)
	})
}

func (d *directIO) writeAt(buffered *os.File, p []byte, offset int64) (int, error) {
	return d.transfer(blockfile.WriteAt, buffered, p, offset, func() bool { return true })
}

func (d *directIO) transfer(op func(*os.File, []byte, int64) (int, error), buffered *os.File, p []byte, offset int64, pays func() bool) (int, error) {
	if !d.suits(p, offset) {
		return op(buffered, p, offset)
	}
	defer d.large.Add(-1)
	if alone := d.large.Add(1) == 1; (alone || d.paused.Load()) && !d.batch.Load() || !pays() {
		return op(buffered, p, offset)
	}
	began := time.Now()
	n, err := op(d.file, p, offset)
	if (err != nil || time.Since(began) > directMaxLatency) && !d.paused.Swap(true) {
		time.AfterFunc(directBackoff, func() { d.paused.Store(false) })
	}
	if err != nil {
		// A failed direct write does not report how much was written. If the device is at fault, the next fsync fails.
		return op(buffered, p, offset)
	}
	return n, nil
}

func (d *directIO) close() error {
	if d.file == nil {
		return nil
	}
	return d.file.Close()
}

// journalFile writes large records directly. They are flushed at once, and read only after a crash.
type journalFile struct {
	*os.File
	direct directIO
}

func (f *journalFile) WriteAt(p []byte, offset int64) (int, error) {
	if f.direct.suits(p, offset) {
		if n, err := blockfile.WriteAt(f.direct.file, p, offset); err == nil {
			return n, nil
		}
	}
	return f.File.WriteAt(p, offset)
}

func (f *journalFile) Close() error { return errors.Join(f.direct.close(), f.File.Close()) }
