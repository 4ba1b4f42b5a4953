package audit

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// History queries a log while others write to it. It reads from the end, and uses an index for filtered queries. It is
// safe for concurrent use.
//
// It verifies what it reads: each line against its own hash, and against the next line, which repeats that hash. Verify
// checks the whole log.
type History struct {
	path string
	dir  string // directory of the indexes; empty keeps them in memory only

	indexLock chan struct{} // holds one token, whose owner may change indexes
	waiters   atomic.Int32  // number of queries waiting for an index

	mu      sync.Mutex
	indexes map[uint64]*index // by the number of the file's first line; replaced, never modified
}

// Query selects events by their content and sequence numbers.
type Query struct {
	Filter
	After  uint64 // only events with a higher number
	Before uint64 // only events with a lower number; 0 means no bound
	Newest int    // at most this many, the newest; 0 means all
	Order  string // only events with this order_id
	// Keep, if not nil, filters the events that meet all other conditions.
	Keep func(Event) bool
	// MayKeep lets the index rule out events that Keep would reject. It sees only Kind, Guest, Actor and the keys of
	// Detail. Each value there is true, except "outcome", and "what" of operations and their outcomes.
	MayKeep func(Event) bool

	admitted map[outline]bool // results of MayKeep
}

const (
	// maxIndexBytes is the approximate memory limit of the indexes. Those that do not fit are read from disk each time.
	maxIndexBytes = 32 << 20
	// tailBytes is the size of the first read when searching from the end.
	tailBytes = 16 << 10
	// indexSaveBytes is how much a file grows before its index is saved again.
	indexSaveBytes = 16 << 20
	// tendInterval is how often Tend checks for lines that are not indexed yet.
	tendInterval = time.Minute
	// writerWaitTimeout bounds the wait for a writer, which keeps the file locked if its disk hangs.
	writerWaitTimeout = 500 * time.Millisecond
)

// OpenHistory returns a History of the log at path, which need not exist yet. It stores its indexes in the directory
// path + ".index".
func OpenHistory(path string) *History {
	h := &History{path: path, dir: path + ".index", indexLock: make(chan struct{}, 1), indexes: map[uint64]*index{}}
	h.indexLock <- struct{}{}
	return h
}

// logFile is one file of the log.
type logFile struct {
	path   string
	first  uint64   // number of its first line
	f      *os.File // the active file; nil for a closed segment, which is opened on demand
	end    int64    // end of its last complete line; -1 until known
	closed bool
	// modified is a closed segment's modification time.
	modified time.Time
}

// name returns the file's name for Broken.File.
func (p *logFile) name() string {
	if p.closed {
		return filepath.Base(p.path)
	}
	return ""
}

// open opens the file. The caller must call done.
func (p *logFile) open() (f *os.File, done func(), err error) {
	if p.f != nil {
		return p.f, func() {}, nil
	}
	if f, err = os.Open(p.path); err != nil {
		return nil, nil, err
	}
	st, err := f.Stat()
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	p.end, p.modified = st.Size(), st.ModTime()
	return f, func() { f.Close() }, nil
}

// files lists the files of the log, oldest first. The active file is open, and the returned function closes it.
func (h *History) files(ctx context.Context) ([]logFile, func(), error) {
	for {
		active, err := os.Open(h.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, err
		}
		missing := err
		segs, err := segmentsOf(h.path)
		if err != nil || missing != nil && len(segs) == 0 {
			return nil, nil, errors.Join(missing, err, closeIf(active))
		}
		var parts []logFile
		for _, s := range segs {
			parts = append(parts, logFile{path: s.path, first: s.first, end: -1, closed: true})
		}
		if active == nil { // a writer is just starting the next file
			return parts, func() {}, nil
		}
		if same, err := sameFile(active, h.path); err != nil || !same { // it was rotated between the open and the listing
			active.Close()
			continue
		}
		end, err := settledEnd(ctx, active)
		if err != nil {
			return nil, nil, errors.Join(err, active.Close())
		}
		if end > 0 {
			parts = append(parts, logFile{path: h.path, first: seqAt(active, 0), f: active, end: end})
		}
		return parts, func() { active.Close() }, nil
	}
}

// Head returns the number and hash of the newest event, or 0 if there is none. Use them for Query.After, or store the
// hash elsewhere as a proof. If the last line is damaged, the hash is empty.
func (h *History) Head(ctx context.Context) (uint64, string, error) {
	parts, done, err := h.files(ctx)
	if err != nil {
		return 0, "", h.wrapError(err)
	}
	defer done()
	if len(parts) == 0 {
		return 0, "", nil
	}
	p := &parts[len(parts)-1]
	f, closeFile, err := p.open()
	if err != nil {
		return 0, "", h.wrapError(err)
	}
	defer closeFile()
	for end, damaged := p.end, uint64(0); end > 0; damaged++ {
		_, line, err := lastLine(f, end)
		if err != nil {
			return 0, "", h.wrapError(err)
		}
		g, bad := parseRaw(line)
		switch {
		case bad == nil && damaged == 0:
			return g.seq, string(g.hash), nil
		case bad == nil:
			return g.seq + damaged, "", nil
		}
		end -= int64(len(line))
	}
	return p.first, "", nil
}

// Oldest returns the number of the first event that the files still have, or 0 if it is unknown.
func (h *History) Oldest() uint64 {
	if segments, _ := segmentsOf(h.path); len(segments) > 0 {
		return segments[0].first
	}
	f, err := os.Open(h.path)
	if err != nil {
		return 0
	}
	defer f.Close()
	return seqAt(f, 0)
}

// Wait blocks until the log has events numbered above after, or no longer reaches that number, and returns the number
// of the newest event. If ctx is done first, it returns after.
func (h *History) Wait(ctx context.Context, after uint64) (uint64, error) {
	t := time.NewTicker(followInterval)
	defer t.Stop()
	var seen os.FileInfo
	for {
		st, err := os.Stat(h.path)
		if err == nil && (seen == nil || !os.SameFile(st, seen) || st.Size() != seen.Size()) {
			began := time.Now()
			head, _, err := h.Head(ctx)
			if err != nil && ctx.Err() == nil {
				return after, err
			}
			if err == nil && head != after {
				return head, nil
			}
			if time.Since(began) < writerWaitTimeout { // otherwise there may be a line that was not durable yet
				seen = st
			}
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return after, nil
		}
	}
}

// Events is like Lines, but decodes each line.
func (h *History) Events(ctx context.Context, q Query) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for line, err := range h.Lines(ctx, q) {
			var e Event
			if err == nil {
				e, err = decode(line)
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// Lines yields the raw lines of the selected events, oldest first. Each is valid until the next one. For a modified
// line it yields a *Broken, and continues if the caller does. Any other error ends the sequence.
func (h *History) Lines(ctx context.Context, q Query) iter.Seq2[[]byte, error] {
	return h.lines(ctx, q, h.choose)
}

// Check is like Lines, but reads and verifies all lines after q.After, including those not selected. It neither uses
// nor writes an index.
func (h *History) Check(ctx context.Context, q Query) iter.Seq2[[]byte, error] {
	return h.lines(ctx, q, func(ctx context.Context, parts []logFile, q *Query) ([]lineRange, int, error) {
		pieces, _, err := h.choose(ctx, parts, &Query{After: q.After})
		return pieces, 0, err
	})
}

func (h *History) lines(ctx context.Context, q Query, choose func(context.Context, []logFile, *Query) ([]lineRange, int, error)) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		parts, done, err := h.files(ctx)
		if err != nil {
			yield(nil, h.wrapError(err))
			return
		}
		defer done()
		q := q // each iteration has its own cache
		pieces, over, err := choose(ctx, parts, &q)
		if err != nil {
			yield(nil, h.wrapError(err))
			return
		}
		w := walker{q: &q, skip: over, yield: yield}
		if err := w.run(ctx, parts, pieces); err != nil && !w.stopped {
			yield(nil, h.wrapError(err))
		}
	}
}

func (h *History) wrapError(err error) error { return fmt.Errorf("read %s: %w", h.path, err) }

// lineRange is a range of complete lines in one file.
type lineRange struct {
	file     int
	from, to int64
}

// follows reports whether p directly follows before.
func (p lineRange) follows(before lineRange, parts []logFile) bool {
	if p.file == before.file {
		return p.from == before.to
	}
	return p.file == before.file+1 && p.from == 0 && before.to == parts[before.file].end
}

// choose finds the ranges that hold the selected events, newest first. It also returns how many of the oldest events in
// them exceed q.Newest.
func (h *History) choose(ctx context.Context, parts []logFile, q *Query) (pieces []lineRange, over int, err error) {
	found := 0
	// take reports whether older ranges are needed too.
	take := func(f io.ReaderAt, p lineRange) (bool, error) {
		first := seqAt(f, p.from)
		if q.Before != 0 && first >= q.Before {
			return true, nil
		}
		n := 0
		if q.Newest > 0 {
			if n, err = q.count(f, p.from, p.to); err != nil {
				return false, err
			}
		}
		if n > 0 || q.Newest == 0 {
			pieces = append(pieces, p)
		}
		found += n
		return (q.Newest == 0 || found < q.Newest) && (first == 0 || first > q.After+1), ctx.Err()
	}
	want := int64(tailBytes)
	for i := len(parts) - 1; i >= 0; i-- {
		p := &parts[i]
		if q.Before != 0 && p.first >= q.Before {
			continue
		}
		more, err := h.chooseIn(ctx, p, q, &want, func(f io.ReaderAt, from, to int64) (bool, error) { return take(f, lineRange{i, from, to}) })
		if errors.Is(err, fs.ErrNotExist) {
			break // it was just deleted, and so were the older ones
		}
		if err != nil {
			return nil, 0, err
		}
		if !more {
			break
		}
	}
	if q.Newest > 0 {
		over = max(0, found-q.Newest)
	}
	return pieces, over, nil
}

// chooseIn walks one file backwards as long as take returns true.
func (h *History) chooseIn(ctx context.Context, p *logFile, q *Query, want *int64, take func(f io.ReaderAt, from, to int64) (bool, error)) (bool, error) {
	f, done, err := p.open()
	if err != nil {
		return false, err
	}
	defer done()
	x := &index{}
	if q.Guest != "" || q.Actor != "" || len(q.Kinds) > 0 || !q.Since.IsZero() || !q.Until.IsZero() || q.Order != "" || q.MayKeep != nil {
		h.waiters.Add(1)
		x, err = h.index(ctx, p, f, noPause)
		h.waiters.Add(-1)
		if err != nil {
			return false, err
		}
	}
	return chooseFrom(f, p, x, q, want, func(from, to int64) (bool, error) { return take(f, from, to) })
}

func chooseFrom(f io.ReaderAt, p *logFile, x *index, q *Query, want *int64, take func(from, to int64) (bool, error)) (bool, error) {
	for to := p.end; to > x.covered(); {
		from, err := lineStartBefore(f, x.covered(), to, *want)
		if err != nil {
			return false, err
		}
		if more, err := take(from, to); !more || err != nil {
			return false, err
		}
		to, *want = from, min(4**want, stretchBytes)
	}
	for j := len(x.Stretches) - 1; j >= 0; j-- {
		s := &x.Stretches[j]
		for from, to := range x.candidates(s, q) {
			if more, err := take(from, to); !more || err != nil {
				return false, err
			}
		}
		if s.First != 0 && s.First <= q.After+1 {
			return false, nil
		}
	}
	return true, nil
}

// has reports whether the query selects the event, ignoring Newest.
func (q *Query) has(g *rawEvent, line []byte) bool {
	return g.seq > q.After && (q.Before == 0 || g.seq < q.Before) && q.matches(g) && q.keeps(g, line)
}

func (q *Query) count(f io.ReaderAt, from, to int64) (n int, err error) {
	err = eachRaw(f, from, to, func(line []byte, _, _ int64) bool {
		if g, bad := parseRaw(line); bad == nil && q.has(&g, line) {
			n++
		}
		return true
	})
	return n, err
}

// walker iterates over ranges of the log. It yields a line only after checking it against the next one.
type walker struct {
	q       *Query
	skip    int // number of selected lines to skip
	yield   func([]byte, error) bool
	stopped bool // the caller wants no more lines

	// The last line visited.
	ok      bool // it is intact, and the next line must continue it
	seq     uint64
	hash    []byte
	file    *logFile
	at      int64  // its offset in file
	pending []byte // the line, if it is still to be yielded

	lastReported linePosition // the last line that was reported
}

// linePosition locates a line in a file by its number, from 1, and its offset.
type linePosition struct {
	file *logFile
	line uint64
	at   int64
}

func (w *walker) run(ctx context.Context, parts []logFile, pieces []lineRange) error {
	for i := len(pieces) - 1; i >= 0 && !w.stopped; i-- {
		p := pieces[i]
		f, done, err := parts[p.file].open()
		if errors.Is(err, fs.ErrNotExist) {
			return errors.New("its oldest segment was just deleted by retention ([events] in the configuration): try again")
		}
		if err != nil {
			return err
		}
		err = eachRaw(f, p.from, p.to, func(line []byte, at, _ int64) bool {
			w.visit(line, &parts[p.file], at)
			return !w.stopped
		})
		if err == nil {
			err = ctx.Err()
		}
		if err == nil && !w.stopped && (i == 0 || !pieces[i-1].follows(p, parts)) {
			err = w.checkSuccessor(f, parts, p)
		}
		done()
		if err != nil {
			return err
		}
	}
	return nil
}

// checkSuccessor checks the last line of a range against the following one, if the next range does not start with that.
func (w *walker) checkSuccessor(f io.ReaderAt, parts []logFile, p lineRange) error {
	to := p.to
	if to == parts[p.file].end {
		if p.file+1 == len(parts) {
			w.release()
			return nil
		}
		next, done, err := parts[p.file+1].open()
		if err != nil {
			return err
		}
		defer done()
		f, to = next, 0
	}
	err := eachRaw(f, to, to+MaxLine, func(line []byte, _, _ int64) bool {
		if g, bad := parseRaw(line); bad == nil {
			w.checkLink(&g)
		}
		return false
	})
	w.release()
	w.ok = false
	return err
}

// visit processes the next line.
func (w *walker) visit(line []byte, p *logFile, at int64) {
	g, bad := parseRaw(line)
	if bad == nil {
		w.checkLink(&g)
	}
	if w.release(); w.stopped {
		return
	}
	if bad == nil && w.ok && string(g.kind) != string(LogBreak) && g.seq != w.seq+1 {
		w.reportBroken(p, at, fmt.Sprintf("has sequence number %d, expected %d: lines are missing, moved or repeated", g.seq, w.seq+1))
	}
	if w.ok = bad == nil; !w.ok {
		w.reportBroken(p, at, bad.Error())
		return
	}
	w.seq, w.hash, w.file, w.at = g.seq, append(w.hash[:0], g.hash...), p, at
	if w.q.has(&g, line) {
		if w.skip > 0 {
			w.skip--
			return
		}
		w.pending = append(w.pending[:0], line...)
	}
}

// checkLink checks that next continues the last line visited.
func (w *walker) checkLink(next *rawEvent) {
	if w.ok && string(next.kind) != string(LogBreak) && next.seq == w.seq+1 && !bytes.Equal(next.prev, w.hash) {
		w.pending = w.pending[:0]
		w.reportBroken(w.file, w.at, "was replaced: the line behind it continues another one")
	}
}

// release yields the line that was held back.
func (w *walker) release() {
	if len(w.pending) > 0 && !w.stopped {
		w.stopped = !w.yield(w.pending, nil)
	}
	w.pending = w.pending[:0]
}

func (w *walker) reportBroken(p *logFile, at int64, reason string) {
	if w.stopped {
		return
	}
	if w.lastReported.file != p || at < w.lastReported.at {
		w.lastReported = linePosition{file: p, line: 1}
	}
	if f, done, err := p.open(); err == nil {
		_ = eachRaw(f, w.lastReported.at, at, func([]byte, int64, int64) bool { w.lastReported.line++; return true })
		w.lastReported.at = at
		done()
	}
	w.stopped = !w.yield(nil, &Broken{Line: w.lastReported.line, Offset: at, File: p.name(), Reason: reason})
}

// eachRaw calls fn with each line of f that starts between two offsets, and its offset and size, until fn returns
// false. A line longer than MaxLine is passed as nil.
func eachRaw(f io.ReaderAt, from, to int64, fn func(line []byte, at, size int64) bool) error {
	r := bufio.NewReaderSize(io.NewSectionReader(f, from, to-from+MaxLine), MaxLine)
	for at := from; at < to; {
		line, err := r.ReadSlice('\n')
		size := int64(len(line))
		if errors.Is(err, bufio.ErrBufferFull) {
			n, err := skipLine(r)
			if err != nil {
				return err
			}
			line, size = nil, size+n
		} else if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if size == 0 || !fn(line, at, size) {
			return nil
		}
		at += size
	}
	return nil
}

// lineStartBefore returns the start of a line about want bytes before to, which is the start of another line or the end
// of the file. The result is at least low.
func lineStartBefore(f io.ReaderAt, low, to, want int64) (int64, error) {
	for ; to-want > low; want *= 2 {
		r := bufio.NewReader(io.NewSectionReader(f, to-want-1, want)) // without the last byte, which ends the last line
		n, err := skipLine(r)
		if err != nil {
			return 0, err
		}
		if from := to - want - 1 + n; n < want {
			return from, nil
		}
	}
	return low, nil
}

// seqAt returns the number of the line that starts at an offset, or 0 if it is unreadable.
func seqAt(f io.ReaderAt, at int64) uint64 {
	b := make([]byte, len(seqPrefix(1<<63)))
	n, _ := f.ReadAt(b, at)
	m := memberParser{rest: b[:n]}
	if seq := m.number(`{"seq":`); !m.bad {
		return seq
	}
	return 0
}

// settledEnd returns the end of the last durable line in f, the active file.
func settledEnd(ctx context.Context, f *os.File) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, writerWaitTimeout)
	defer cancel()
	locked := lockFile(ctx, f, unix.LOCK_SH) == nil
	st, err := f.Stat()
	if locked {
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
	}
	if err != nil {
		return 0, err
	}
	end, line, err := lastLine(f, st.Size())
	if err != nil || len(line) == 0 {
		return end, err
	}
	// A crash may have left the end of the last line without all that precedes it. If the lock is unavailable, a writer
	// is still working on that line.
	if !locked || end == st.Size() && bytes.IndexByte(line, 0) >= 0 {
		end -= int64(len(line))
	}
	return end, nil
}

// lastLine returns the last complete line of f, and the offset of its end. A line that is too long for the log is
// returned only in part.
func lastLine(f io.ReaderAt, size int64) (end int64, line []byte, err error) {
	b := make([]byte, min(size, 2*MaxLine))
	if _, err := f.ReadAt(b, size-int64(len(b))); err != nil && len(b) > 0 {
		return 0, nil, err
	}
	n := bytes.LastIndexByte(b, '\n') + 1
	if n == 0 && size > int64(len(b)) {
		return 0, nil, errors.New("has no line end: the file is not an event log")
	}
	if n == 0 {
		return 0, nil, nil
	}
	return size - int64(len(b)-n), b[bytes.LastIndexByte(b[:n-1], '\n')+1 : n], nil
}

// errInterrupted means that background indexing has yielded to a query that waits for an index.
var errInterrupted = errors.New("interrupted")

// index returns the up-to-date index of a file. pause is called between stretches, and can stop the work by returning
// an error. The progress so far is kept.
func (h *History) index(ctx context.Context, p *logFile, f io.ReaderAt, pause func(worked time.Duration) error) (*index, error) {
	if x := h.cachedIndex(p.first); x.matchesFile(p, f) && x.done(p) {
		return x, nil
	}
	select {
	case <-h.indexLock:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { h.indexLock <- struct{}{} }()
	x := h.cachedIndex(p.first) // another query may have built it meanwhile
	if !x.matchesFile(p, f) {
		x, _ = loadIndex(h.indexPath(p.first))
	}
	if !x.matchesFile(p, f) || p.closed && !x.Closed { // reread a segment once it is closed: it may have been modified since
		x = &index{First: p.first, Closed: p.closed}
	}
	next := *x
	next.Stretches = slices.Clone(x.Stretches)
	began := time.Now()
	err := next.extend(f, p, func() error {
		err := pause(time.Since(began))
		began = time.Now()
		return errors.Join(err, ctx.Err())
	})
	if p.closed && next.isCaughtUp(p) {
		next.Modified = p.modified
	}
	if grown := next.covered() - next.saved; !next.Modified.Equal(x.Modified) || grown >= indexSaveBytes {
		_ = next.save(h.indexPath(p.first)) // if this fails, the index is rebuilt later
	}
	h.cacheIndex(p.first, &next)
	return &next, err
}

// noPause is the pause function of a query, which is itself waiting for the index.
func noPause(time.Duration) error { return nil }

func (h *History) indexPath(first uint64) string {
	return filepath.Join(h.dir, filepath.Base(segmentPath("", first))[1:])
}

func (h *History) cachedIndex(first uint64) *index {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.indexes[first]
}

// cacheIndex caches an index, and evicts others to stay within maxIndexBytes.
func (h *History) cacheIndex(first uint64, x *index) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.indexes[first] = x
	all := 0
	for _, x := range h.indexes {
		all += x.memorySize()
	}
	for other, x := range h.indexes {
		if all <= maxIndexBytes {
			return
		}
		if other != first {
			all -= x.memorySize()
			delete(h.indexes, other)
		}
	}
}

// Tend keeps the indexes up to date for queries until ctx is done, using at most a quarter of a CPU. It reads and
// verifies each line once, and rereads a closed segment if that was written to. It calls damaged once for each file
// with a modified line, with the time of the discovery.
func (h *History) Tend(ctx context.Context, damaged func(what string, found time.Time)) {
	reported := map[string]bool{}
	for ctx.Err() == nil {
		wait := tendInterval
		if errors.Is(h.tend(ctx, func(what string, found time.Time) {
			if !reported[what] {
				reported[what] = true
				damaged(what, found)
			}
		}), errInterrupted) {
			wait = followInterval
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

func (h *History) tend(ctx context.Context, damaged func(string, time.Time)) error {
	parts, done, err := h.files(ctx)
	if err != nil {
		return err // there is no log yet, or its writers report the problem
	}
	defer done()
	pause := func(worked time.Duration) error {
		select {
		case <-time.After(3 * worked):
		case <-ctx.Done():
		}
		if h.waiters.Load() > 0 {
			return errInterrupted
		}
		return nil
	}
	there := map[string]bool{}
	var next *index // of the following file
	for i := len(parts) - 1; i >= 0; i-- {
		p := &parts[i]
		there[filepath.Base(h.indexPath(p.first))] = true
		f, closeFile, err := p.open()
		if err != nil {
			return err
		}
		x, err := h.index(ctx, p, f, pause)
		if err == nil {
			whole := *x // also check the lines that do not fill a stretch yet
			for at := x.covered(); at < p.end && err == nil; {
				var s stretch
				s, err = whole.read(f, at, p.end)
				at = max(s.To, at+1)
			}
			x = &whole
		}
		closeFile()
		if err != nil {
			return err
		}
		if x.Damage != "" {
			damaged(filepath.Base(p.path)+": "+x.Damage, x.Found)
		}
		if next != nil && next.Prev != "" && x.Hash != "" && (next.First != x.Seq+1 || next.Prev != x.Hash) {
			damaged(fmt.Sprintf("%s does not continue %s", filepath.Base(parts[i+1].path), filepath.Base(p.path)), x.Found)
		}
		next = x
	}
	// Remove the indexes of deleted segments, and those left incomplete by a crash.
	entries, err := os.ReadDir(h.dir)
	for _, e := range entries {
		if !there[strings.TrimSuffix(e.Name(), ".new")] { // the suffix of an index that is being written
			err = errors.Join(err, os.Remove(filepath.Join(h.dir, e.Name())))
		}
	}
	return err
}
