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

// ErrHung says that a disk or the journal does not answer. Until it does, nobody can tell what is on it, and
// neither can its file be closed.
var ErrHung = errors.New("the disk is not responding")

// DefaultHangLimit is how long one operation on a disk may take. It is far above what a busy disk needs, and bounds how
// long a host whose disk hangs counts as one that could take over.
const DefaultHangLimit = 30 * time.Second

// hangChecks is how often within the limit operations are looked at. Looks are counted instead of time, so that a
// process that was frozen does not take that for a hanging disk.
const hangChecks = 10

// Watch notices operations on disks that take long, or don't come back. Its zero value is ready.
type Watch struct {
	// Intercept lets a test delay or fail reads, writes and flushes. It may be nil.
	Intercept func(journal bool, kind degradation.Access) error

	pace  durable.Pace
	mu    sync.Mutex
	last  uint64
	looks map[uint64]int // how often each operation under way was looked at

	storage degradation.Storage
	shared  map[*Disk]Watched
	began   time.Time
}

// Do runs an operation under the Watch's eyes.
func (w *Watch) Do(fn func() error) error {
	w.mu.Lock()
	w.last++
	id := w.last
	if w.looks == nil {
		w.looks = make(map[uint64]int)
	}
	w.looks[id] = 0
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		delete(w.looks, id)
		w.mu.Unlock()
	}()
	return w.pace.Do("", fn)
}

// Slow returns the longest operation of at least that long since it was asked last, or 0.
func (w *Watch) Slow(bound time.Duration) time.Duration { return w.pace.Slow(bound)[""] }

// look reports that an operation has been under way for too many looks.
func (w *Watch) look() (hung bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.looks {
		w.looks[id]++
		hung = hung || w.looks[id] > hangChecks
	}
	return hung
}

// Run looks until stop is closed or tell says that it has heard enough. tell is called again and again while an operation
// takes longer than limit.
func (w *Watch) Run(stop <-chan struct{}, limit time.Duration, tell func(error) (enough bool)) {
	tick := time.NewTicker(limit / hangChecks)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		if w.look() && tell(fmt.Errorf("%w: one operation has taken more than %v; check the storage under it", ErrHung, limit)) {
			return
		}
	}
}

// File is the disk with its operations under the Watch's eyes.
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

// Watched is a disk whose operations are watched.
type Watched struct {
	file
	w       *Watch
	history *degradation.File
	excused func() time.Duration // of a write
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

// Sync makes what was written durable.
func (f Watched) Sync() error { return f.w.access(f.history, degradation.Flush, 0, 0, f.file.Sync) }

// Zero makes a range zero; see blockfile.Zero.
func (f Watched) Zero(off, n int64, unmap bool) error {
	return f.w.access(f.history, degradation.Write, n, f.excused(), func() error { return f.file.Zero(off, n, unmap) })
}

// NextData is the offset of the first byte from offset on that may not be zero.
func (f Watched) NextData(off int64) (at int64) {
	at = off
	_ = f.w.access(f.history, degradation.Read, 0, time.Second, func() error { at = f.file.NextData(off); return nil })
	return at
}

// watchedJournal is the journal's file as the worker uses it.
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

// hangs gives the worker up: a disk does not answer.
func (w *worker) hangs(err error) (enough bool) {
	w.fail(err)
	close(w.hung)
	return true
}
