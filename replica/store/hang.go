package store

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/storage/durable"
)

// ErrHung means that a disk or the journal does not respond. Until it does, its content is unknown and its file can't
// be closed.
var ErrHung = errors.New("the disk is not responding")

// DefaultHangLimit is the timeout of one disk operation. It is far above what a busy disk needs, and bounds how long a
// host with a hung disk counts as able to take over.
const DefaultHangLimit = 30 * time.Second

// hangChecks is how often operations are checked within the limit. Checks are counted instead of time, so that a
// process that was frozen does not mistake that for a hung disk.
const hangChecks = 10

// Watch detects disk operations that are slow or hang. Its zero value is ready to use.
type Watch struct {
	// Intercept lets a test delay or fail reads, writes and flushes. It may be nil.
	Intercept func(journal bool, kind degradation.Access) error

	pace   durable.LatencyMonitor
	mu     sync.Mutex
	last   uint64
	checks map[uint64]int // how many checks each operation in progress has seen

	storage degradation.Storage
	shared  map[*Disk]Watched
	began   time.Time
}

// Do runs and monitors an operation.
func (w *Watch) Do(fn func() error) error {
	w.mu.Lock()
	w.last++
	id := w.last
	if w.checks == nil {
		w.checks = make(map[uint64]int)
	}
	w.checks[id] = 0
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		delete(w.checks, id)
		w.mu.Unlock()
	}()
	return w.pace.Do("", fn)
}

// Slow returns the longest operation since the last call if it took at least bound, and otherwise 0.
func (w *Watch) Slow(bound time.Duration) time.Duration { return w.pace.Slow(bound)[""] }

// check reports whether an operation has been in progress for too many checks.
func (w *Watch) check() (hung bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.checks {
		w.checks[id]++
		hung = hung || w.checks[id] > hangChecks
	}
	return hung
}

// Run checks the operations until stop is closed or report returns true. report is called repeatedly while an operation
// exceeds limit.
func (w *Watch) Run(stop <-chan struct{}, limit time.Duration, report func(error) (done bool)) {
	tick := time.NewTicker(limit / hangChecks)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		if w.check() && report(fmt.Errorf("%w: one operation has taken more than %v; check the storage under it", ErrHung, limit)) {
			return
		}
	}
}

// File returns a disk whose operations are monitored.
func (w *Watch) File(d *Disk) Watched { return Watched{d, w, &degradation.File{}, d.backupDelay} }

// Shared is File with one history for all callers, so that a flush by one is allowed the time for another's writes.
func (w *Watch) Shared(d *Disk) Watched {
	w.mu.Lock()
	defer w.mu.Unlock()
	f, ok := w.shared[d]
	if !ok {
		if w.shared == nil {
			w.shared = make(map[*Disk]Watched)
		}
		f = w.File(d)
		w.shared[d] = f
	}
	return f
}

// Watched is a disk whose operations are monitored.
type Watched struct {
	file
	w       *Watch
	history *degradation.File
	excused func() time.Duration // how long a write may wait for something other than the disk
}

// ReadAt implements io.ReaderAt.
func (f Watched) ReadAt(b []byte, off int64) (n int, err error) {
	err = f.w.access(f.history, degradation.Read, int64(len(b)), 0, func() error { n, err = f.file.ReadAt(b, off); return err })
	return n, err
}

// WriteAt implements io.WriterAt.
func (f Watched) WriteAt(b []byte, off int64) (n int, err error) {
	err = f.w.access(f.history, degradation.Write, int64(len(b)), f.excused(), func() error { n, err = f.file.WriteAt(b, off); return err })
	return n, err
}

// Sync makes the writes durable.
func (f Watched) Sync() error { return f.w.access(f.history, degradation.Flush, 0, 0, f.file.Sync) }

// Zero zeroes a range; see blockfile.Zero.
func (f Watched) Zero(off, n int64, unmap bool) error {
	return f.w.access(f.history, degradation.Write, n, f.excused(), func() error { return f.file.Zero(off, n, unmap) })
}

// NextData returns the first offset, at or after off, that may not be zero.
func (f Watched) NextData(off int64) (at int64) {
	at = off
	_ = f.w.access(f.history, degradation.Read, 0, time.Second, func() error { at = f.file.NextData(off); return nil })
	return at
}

// watchedJournal is the journal's file with monitored operations.
type watchedJournal struct {
	journal.File
	w       *Watch
	history *degradation.File
}

func (f watchedJournal) WriteAt(b []byte, off int64) (n int, err error) {
	err = f.w.access(f.history, degradation.Write, int64(len(b)), 0, func() error { n, err = f.File.WriteAt(b, off); return err })
	return n, err
}

func (f watchedJournal) Sync() error {
	return f.w.access(f.history, degradation.Flush, 0, 0, f.File.Sync)
}

var (
	_ io.ReaderAt  = Watched{}
	_ journal.File = watchedJournal{}
)

// onHang abandons the worker, because a disk does not respond.
func (w *worker) onHang(err error) (done bool) {
	w.fail(err)
	close(w.hung)
	return true
}
