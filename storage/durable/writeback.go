package durable

import (
	"cmp"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// WritebackBytes is how much of a bulk write is handed to the storage at a time.
const WritebackBytes = 512 << 10

// Writeback keeps a bulk writer from filling the page cache and then the device's queue, behind which guests' flushes
// would wait. It makes nothing durable. The zero value is ready.
type Writeback struct{ pending int }

// Wrote is called after n bytes were written. The kernel reports a failed writeback only once, so an error is final.
func (w *Writeback) Wrote(f *os.File, n int) error {
	if w.pending += n; w.pending < WritebackBytes {
		return nil
	}
	w.pending = 0
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return os.NewSyscallError("write back", err)
}

// Flusher is a Writeback that also flushes the device's write cache, which a guest's next flush would otherwise have to
// do. The zero value is ready.
type Flusher struct {
	// Batch is the minimum number of bytes between two flushes.
	Batch int

	writeback Writeback
	pending   int
	fastest   time.Duration // of the flushes so far
	from, to  int64         // the newest contiguous range of WroteAt that is still cached
}

// Wrote is like Writeback.Wrote.
func (w *Flusher) Wrote(f *os.File, n int) error {
	if w.pending += n; w.pending < max(w.Batch, flushBytes(w.fastest)) {
		return w.writeback.Wrote(f, n)
	}
	began := time.Now()
	err := unix.Fdatasync(int(f.Fd()))
	for errors.Is(err, unix.EINTR) {
		err = unix.Fdatasync(int(f.Fd()))
	}
	took := time.Since(began)
	w.writeback, w.pending, w.fastest = Writeback{}, 0, min(took, cmp.Or(w.fastest, took))
	return os.NewSyscallError("fdatasync", err)
}

// WroteAt is like Wrote, and drops sequential writes from the page cache once they are flushed. Otherwise a large copy
// would evict the data of the host's guests.
func (w *Flusher) WroteAt(f *os.File, offset int64, n int) error {
	if offset != w.to {
		w.from = offset
	}
	w.to = offset + int64(n)
	err := w.Wrote(f, n)
	if w.pending == 0 && w.to > w.from {
		_ = unix.Fadvise(int(f.Fd()), w.from, w.to-w.from, unix.FADV_DONTNEED) // only advice
		w.from = w.to
	}
	return err
}

// flushBytes grows with the latency of a flush, so that hard disks and file servers keep their throughput.
func flushBytes(latency time.Duration) int {
	return min(max(1, int(latency.Milliseconds()))*WritebackBytes, maxUnsyncedBytes)
}
