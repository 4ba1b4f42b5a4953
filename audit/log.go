package audit

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

var (
	// ErrClosed means that the log has been closed.
	ErrClosed = errors.New("event log is closed")
	// ErrUncertain means that the event may or may not be in the log. The change must not be made.
	ErrUncertain = errors.New("outcome of writing to the event log is not known")
)

// file is what a Log needs of its file. Tests substitute one that fails.
type file interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
	Truncate(size int64) error
	Stat() (fs.FileInfo, error)
	Fd() uintptr
}

// Log is a log that is open for writing. It is safe for concurrent use, and so are several Logs on the same file, in
// one process or many.
type Log struct {
	path, host string
	f          file
	sem        chan struct{} // holds one token, whose owner may use the fields below
	now        func() time.Time

	watch             func(path string, sync func() error) error // wraps each fsync, if not nil
	limits            Limits
	head              head
	bursts            bursts // bursts of repeated events, derived from the log; nil until read
	loaded            bool   // head refers to f
	tampered          string // what another program has done to the file; set until resume has run
	pendingBreak      *Event // the log-break event that must be written before any other
	mayTrim           bool   // there may be more segments than are kept
	trimFailureLogged bool   // a failure to delete segments is already logged
	broken            error  // set by a failure after which the file's content is unknown
	closed            bool
	wrote             bool // the current exclusive call has written a line

	publishedHead atomic.Pointer[head]
	lastBreak     atomic.Pointer[Event]
	failure       atomic.Pointer[failure]
}

// head is the end of the verified part of the file.
type head struct {
	seq  uint64
	hash string
	size int64
}

// Open opens the log at path for writing, and creates it if necessary. host is recorded in each event. A torn append is
// truncated and logged. Other damage at the end of the log is an error of type *Broken. Open does not check older
// lines; Verify does.
func Open(path, host string) (*Log, error) { return OpenLimited(path, host, Limits{}) }

// OpenLimited is like Open, for the one writer of a log that enforces its limits.
func OpenLimited(path, host string, limits Limits) (*Log, error) {
	f, err := openFile(path)
	if err != nil {
		return nil, err
	}
	return open(f, path, host, limits)
}

func open(f file, path, host string, limits Limits) (*Log, error) {
	l := newLog(path, host, limits)
	if err := l.begin(context.Background(), f); err != nil {
		return nil, err
	}
	return l, nil
}

func newLog(path, host string, limits Limits) *Log {
	l := &Log{path: path, host: host, limits: limits, mayTrim: true, sem: make(chan struct{}, 1), now: time.Now, head: head{hash: genesis}}
	l.sem <- struct{}{}
	l.publish()
	return l
}

// begin finds the end of the log in f. It closes f on failure.
func (l *Log) begin(ctx context.Context, f file) error {
	l.f = f
	err := l.locked(ctx, l.finishRepair)
	if err != nil {
		l.f.Close()
		l.f, l.head, l.loaded, l.bursts = nil, head{hash: genesis}, false, nil
		if _, ok := errors.AsType[*Broken](err); ok {
			err = fmt.Errorf("%w: nothing can be written to a damaged log; keep the file for the auditor, run \"pollux events verify\", then move it away to start a new one", err)
		}
		return fmt.Errorf("open the event log %s: %w", l.path, withRemedy(err))
	}
	l.publish()
	return nil
}

// Watch makes each fsync of this Log run through watch, which can measure its duration.
func (l *Log) Watch(watch func(path string, sync func() error) error) {
	<-l.sem
	defer func() { l.sem <- struct{}{} }()
	l.watch = watch
}

func (l *Log) sync() error {
	if l.watch == nil {
		return l.f.Sync()
	}
	return l.watch(l.path, l.f.Sync)
}

// Append adds an event and returns nil once it is durable. After any error the change that the event describes must not
// be made. Canceling ctx ends the wait. If the event may have reached the file by then, the error wraps ErrUncertain.
func (l *Log) Append(ctx context.Context, e Event) error {
	return l.exclusive(ctx, func() error { return l.write(e) })
}

// exclusive runs write at the end of the log, excluding all other writers.
func (l *Log) exclusive(ctx context.Context, write func() error) error {
	select {
	case <-l.sem:
	case <-ctx.Done():
		return fmt.Errorf("write to the event log %s: another event is still being written: %w", l.path, ctx.Err())
	}
	done := make(chan error, 1)
	go func() {
		defer func() { l.sem <- struct{}{} }()
		done <- l.append(ctx, write)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done: // both were ready: the outcome is known
		return err
	default:
		return fmt.Errorf("write to the event log %s: %w: %w", l.path, ErrUncertain, ctx.Err())
	}
}

// append does the work of exclusive. The caller holds sem.
func (l *Log) append(ctx context.Context, write func() error) error {
	if l.closed {
		return ErrClosed
	}
	l.wrote = false
	err := l.broken
	if err == nil && l.f == nil {
		err = l.reopen(ctx)
	}
	if err == nil {
		err = l.locked(ctx, func() error {
			if err := l.catchUp(nil); err != nil {
				return err
			}
			if err := l.writePendingBreak(); err != nil {
				return err
			}
			if err := l.rotate(); err != nil {
				return err
			}
			if err := write(); err != nil {
				return err
			}
			l.tryTrim()
			return nil
		})
	}
	l.recordResult(ctx, err)
	if err != nil {
		return fmt.Errorf("write to the event log %s: %w", l.path, err)
	}
	l.publish()
	return nil
}

// Head returns the number and hash of the newest line that this Log knows of. An operator can store them elsewhere to
// prove later that the log was not truncated.
func (l *Log) Head() (seq uint64, hash string) {
	h := l.publishedHead.Load()
	return h.seq, h.hash
}

func (l *Log) publish() {
	h := l.head
	l.publishedHead.Store(&h)
}

// Close waits for any Append in progress, and closes the file. All appended events are already durable.
func (l *Log) Close() error {
	<-l.sem
	defer func() { l.sem <- struct{}{} }()
	if l.closed {
		return nil
	}
	l.closed = true
	if l.f == nil {
		return nil
	}
	return l.f.Close()
}

// locked runs fn with the active file locked against other processes, and with l.head referring to that file.
func (l *Log) locked(ctx context.Context, fn func() error) error {
	for {
		if err := l.lock(ctx); err != nil {
			return err
		}
		same, err := l.followRotation()
		if err == nil && !same {
			continue
		}
		if err == nil && l.loaded {
			if l.tampered, err = l.detectTampering(); l.tampered != "" {
				l.loaded = false
			}
		}
		if err == nil {
			err = l.load()
		}
		if err == nil {
			err = fn()
		}
		_ = unix.Flock(int(l.f.Fd()), unix.LOCK_UN) // cannot fail on a descriptor that holds the lock
		if !errors.Is(err, errClosedSegment) {
			return err
		}
	}
}

func (l *Log) lock(ctx context.Context) error { return lockFile(ctx, l.f, unix.LOCK_EX) }

// lockFile takes a flock of type how. Other processes hold it for one append at a time. A blocking flock cannot be
// canceled, so lockFile polls with backoff.
func lockFile(ctx context.Context, f interface{ Fd() uintptr }, how int) error {
	fd := int(f.Fd())
	for wait := 100 * time.Microsecond; ; wait = min(2*wait, 10*time.Millisecond) {
		if ctx.Err() != nil {
			return fmt.Errorf("wait for the file's lock: %w", ctx.Err())
		}
		err := unix.Flock(fd, how|unix.LOCK_NB)
		if err == nil {
			return nil
		}
		if err == unix.EINTR {
			continue
		}
		if err != unix.EWOULDBLOCK {
			return fmt.Errorf("lock the file: %w", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// catchUp reads what other processes have appended since l.head, and repairs the end of the file if a crash interrupted
// one of them. kept is what an interrupted repair had truncated. The file is locked.
func (l *Log) catchUp(kept []byte) error {
	st, err := l.f.Stat()
	if err != nil {
		return fmt.Errorf("inspect the file: %w", err)
	}
	if st.Size() == l.head.size {
		return nil
	}
	r := bufio.NewReaderSize(io.NewSectionReader(l.f, l.head.size, st.Size()-l.head.size), MaxLine)
	for {
		line, err := r.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF) && len(line) == 0:
			return nil
		case errors.Is(err, io.EOF):
			return l.repair(bytes.Clone(line), kept)
		case l.head.size+int64(len(line)) == st.Size() && notTorn(line, l.head.seq+1, l.head.size) == "":
			return l.repair(bytes.Clone(line), kept)
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return fmt.Errorf("read what was appended: %w", err)
		}
		if err := l.advance(line); err != nil {
			return err
		}
	}
}

// advance moves the head past a line that another process has appended.
func (l *Log) advance(line []byte) error {
	e, err := decode(line) // rejects a line that did not fit in the buffer
	if err == nil {
		err = e.checkFollows(l.head.seq, l.head.hash)
	}
	if err != nil {
		return &Broken{Line: l.head.seq + 1, Offset: l.head.size, Reason: err.Error()}
	}
	l.head = head{e.Seq, e.Hash, l.head.size + int64(len(line))}
	l.observe(e)
	return nil
}

func (l *Log) observe(e Event) {
	if l.bursts != nil {
		l.bursts.observe(e)
	}
	if e.Kind == LogBreak {
		l.lastBreak.Store(&e)
	}
}

// drainOldFile reads the remaining lines of a file that is no longer appended to, up to the first damage.
func (l *Log) drainOldFile() {
	r := bufio.NewReaderSize(io.NewSectionReader(l.f, l.head.size, math.MaxInt64-l.head.size), MaxLine)
	for {
		line, err := r.ReadSlice('\n')
		if err != nil || l.advance(line) != nil {
			return
		}
	}
}

// write appends one event at l.head. The file is locked and ends there.
func (l *Log) write(e Event) error {
	e.Seq, e.Prev, e.Host = l.head.seq+1, l.head.hash, l.host
	if e.Time.IsZero() {
		e.Time = l.now()
	}
	e.Time = e.Time.Round(0).UTC()
	line, err := e.encode()
	if err != nil {
		return fmt.Errorf("%w: %w", errInvalidEvent, err)
	}
	if _, err := l.f.WriteAt(line, l.head.size); err != nil {
		// The line was not acknowledged. If the truncation fails too, the next writer truncates it.
		return errors.Join(withRemedy(err), l.f.Truncate(l.head.size))
	}
	if err := l.sync(); err != nil {
		// The kernel may have dropped the data, and would report the next fsync as a success.
		l.broken = fmt.Errorf("the disk failed: %w; repair it and restart", withRemedy(err))
		return errors.Join(l.broken, l.f.Truncate(l.head.size))
	}
	l.head, l.wrote = head{e.Seq, e.Hash, l.head.size + int64(len(line))}, true
	if e, err := decode(line); err == nil { // observe the event as other readers will see it
		l.observe(e)
	}
	return nil
}

func withRemedy(err error) error {
	switch {
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return fmt.Errorf("%w: free up disk space on its file system; nothing can be changed until then", err)
	case errors.Is(err, unix.EIO):
		return fmt.Errorf("%w: check the disk under the state directory", err)
	}
	return err
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
