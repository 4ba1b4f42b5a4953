package durable

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// writebackBytes is how much of a bulk write is handed to the storage at a time.
const writebackBytes = 512 << 10

// Writeback keeps a bulk writer from filling the page cache and then the device's queue, behind which guests' flushes
// would wait. It makes nothing durable. The zero value is ready.
type Writeback struct{ pending int }

// Wrote is called after n bytes were written. The kernel reports a failed writeback only once, so an error is final.
func (w *Writeback) Wrote(f *os.File, n int) error {
	if w.pending += n; w.pending < writebackBytes {
		return nil
	}
	w.pending = 0
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return os.NewSyscallError("write back", err)
}
