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

// History answers questions about a log while others write to it. It reads from the end, and uses an index if only some
// events are wanted. Its methods are safe for concurrent use.
//
// It checks what it reads: each line against its own hash, and against the next line, which repeats that hash. Verify
// checks all of the log.
type History struct {
	path string
	dir  string // of the indexes on disk; empty: they are in memory only

	turn  chan struct{} // holds one token; whoever has it may change indexes
	hurry atomic.Int32  // number of questions that wait for an index

	mu      sync.Mutex
	indexes map[uint64]*index // by the number of the file's first line; they are replaced, never changed
}

// Query selects events by their content and by their numbers.
type Query struct {
	Filter
	After  uint64 // only events with a higher number
	Before uint64 // only events with a lower number; 0: no bound
	Newest int    // at most so many, the newest ones; 0: all
	Order  string // only events with this order_id
	// Keep selects among the events that meet all other conditions; nil: all.
	Keep func(Event) bool
	// MayKeep lets the index rule out events that Keep would reject. It sees only Kind, Guest, Actor and the keys of Detail.
	// Each value there is true, except "outcome", and "what" of orders and their outcomes.
	MayKeep func(Event) bool

	admitted map[outline]bool // results of MayKeep
}

const (
	// indexesBytes is about how much memory the indexes may take. Those that find no room are read from disk each time.
	indexesBytes = 32 << 20
	// tailBytes is how much is read at first where the newest events are wanted.
	tailBytes = 16 << 10
	// saveBytes is how much a file grows before its index is saved again.
	saveBytes = 16 << 20
	// tendInterval is how often Tend looks for what is not in an index yet.
	tendInterval = time.Minute
	// settleTime bounds the wait for a writer. A writer whose disk hangs keeps the file locked all the time.
	settleTime = 500 * time.Millisecond
)

// OpenHistory makes a History of the log at path, which need not be there yet. It keeps its indexes in a directory beside the log (path + ".index").
func OpenHistory(path string) *History {
	h := &History{path: path, dir: path + ".index", turn: make(chan struct{}, 1), indexes: map[uint64]*index{}}
	h.turn <- struct{}{}
	return h
}

// part is one file of the log.
type part struct {
	path   string
	first  uint64   // number of its first line
	f      *os.File // the file at the log's path; nil: a closed segment, which is opened when it is needed
	end    int64    // where its last whole line ends; -1: not known yet
	closed bool
	// modified is when a closed segment was written last.
	modified time.Time
}

// name is what Broken.File is for the part.
func (p *part) name() string {
	if p.closed {
		return filepath.Base(p.path)
	}
	return ""
}

// open opens the part's file. done has to be called in the end.
func (p *part) open() (f *os.File, done func(), err error) {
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

// parts lists the files of the log, oldest first. The one at the log's path is open, and has to be closed.
func (h *History) parts(ctx context.Context) ([]part, func(), error) {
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
		var parts []part
		for _, s := range segs {
			parts = append(parts, part{path: s.path, first: s.first, end: -1, closed: true})
		}
		if active == nil { // a writer begins the next one just now
			return parts, func() {}, nil
		}
		if same, err := sameFile(active, h.path); err != nil || !same { // it was closed between the two looks
			active.Close()
			continue
		}
		end, err := settledEnd(ctx, active)
		if err != nil {
			return nil, nil, errors.Join(err, active.Close())
		}
		if end > 0 {
			parts = append(parts, part{path: h.path, first: numberAt(active, 0), f: active, end: end})
		}
		return parts, func() { active.Close() }, nil
	}
}

// Head is the number and the hash of the newest event; 0: there is none. Use them for Query.After, or keep the hash
// elsewhere as a proof. If the last line is damaged, the hash is empty.
func (h *History) Head(ctx context.Context) (uint64, string, error) {
	parts, done, err := h.parts(ctx)
	if err != nil {
		return 0, "", h.failed(err)
	}
	defer done()
	if len(parts) == 0 {
		return 0, "", nil
	}
	p := &parts[len(parts)-1]
	f, closeFile, err := p.open()
	if err != nil {
		return 0, "", h.failed(err)
	}
	defer closeFile()
	for end, damaged := p.end, uint64(0); end > 0; damaged++ {
		_, line, err := lastLine(f, end)
		if err != nil {
			return 0, "", h.failed(err)
		}
		g, bad := look(line)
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

// Oldest is the number of the first event that the files still have; 0: unknown.
func (h *History) Oldest() uint64 {
	if segments, _ := segmentsOf(h.path); len(segments) > 0 {
		return segments[0].first
	}
	f, err := os.Open(h.path)
	if err != nil {
		return 0
	}
	defer f.Close()
	return numberAt(f, 0)
}

// Wait waits until there are events after the one with that number, or until the log does not reach that far any more.
// It returns the number of the newest event. It returns after when ctx is done.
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
			if time.Since(began) < settleTime { // else a line may be there that was not durable yet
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

// Events is Lines, with each line as an Event.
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

// Lines yields the lines of the selected events as they are in the log, oldest first. Each is valid until the next one.
// For a line that was changed it yields a *Broken, and goes on with the next line if the caller does. Any other error
// ends it.
func (h *History) Lines(ctx context.Context, q Query) iter.Seq2[[]byte, error] {
	return h.lines(ctx, q, h.choose)
}

// Check is Lines, but reads and checks all lines after q.After, also those that are not selected. It uses no index, and
// writes none.
func (h *History) Check(ctx context.Context, q Query) iter.Seq2[[]byte, error] {
	return h.lines(ctx, q, func(ctx context.Context, parts []part, q *Query) ([]piece, int, error) {
		pieces, _, err := h.choose(ctx, parts, &Query{After: q.After})
		return pieces, 0, err
	})
}

func (h *History) lines(ctx context.Context, q Query, choose func(context.Context, []part, *Query) ([]piece, int, error)) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		parts, done, err := h.parts(ctx)
		if err != nil {
			yield(nil, h.failed(err))
			return
		}
		defer done()
		q := q // each iteration has its own cache
		pieces, over, err := choose(ctx, parts, &q)
		if err != nil {
			yield(nil, h.failed(err))
			return
		}
		w := walk{q: &q, skip: over, yield: yield}
		if err := w.run(ctx, parts, pieces); err != nil && !w.over {
			yield(nil, h.failed(err))
		}
	}
}

func (h *History) failed(err error) error { return fmt.Errorf("read %s: %w", h.path, err) }

// piece is a run of whole lines in one of the parts.
type piece struct {
	part     int
	from, to int64
}

// follows says that no line is between p and before.
func (p piece) follows(before piece, parts []part) bool {
	if p.part == before.part {
		return p.from == before.to
	}
	return p.part == before.part+1 && p.from == 0 && before.to == parts[before.part].end
}

// choose finds the pieces that hold the wanted events, the newest first. It also returns how many of the oldest events
// in them are beyond the wanted number.
func (h *History) choose(ctx context.Context, parts []part, q *Query) (pieces []piece, over int, err error) {
	found := 0
	// take reports whether older pieces are wanted, too.
	take := func(f io.ReaderAt, p piece) (bool, error) {
		first := numberAt(f, p.from)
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
		more, err := h.chooseIn(ctx, p, q, &want, func(f io.ReaderAt, from, to int64) (bool, error) { return take(f, piece{i, from, to}) })
		if errors.Is(err, fs.ErrNotExist) {
			break // it was deleted just now, and so were those before it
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

// chooseIn goes through one part from its end, for as long as take wants more.
func (h *History) chooseIn(ctx context.Context, p *part, q *Query, want *int64, take func(f io.ReaderAt, from, to int64) (bool, error)) (bool, error) {
	f, done, err := p.open()
	if err != nil {
		return false, err
	}
	defer done()
	x := &index{}
	if q.Guest != "" || q.Actor != "" || len(q.Kinds) > 0 || !q.Since.IsZero() || !q.Until.IsZero() || q.Order != "" || q.MayKeep != nil {
		h.hurry.Add(1)
		x, err = h.index(ctx, p, f, noPause)
		h.hurry.Add(-1)
		if err != nil {
			return false, err
		}
	}
	return chooseFrom(f, p, x, q, want, func(from, to int64) (bool, error) { return take(f, from, to) })
}

func chooseFrom(f io.ReaderAt, p *part, x *index, q *Query, want *int64, take func(from, to int64) (bool, error)) (bool, error) {
	for to := p.end; to > x.covered(); {
		from, err := cut(f, x.covered(), to, *want)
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

// has says whether the query selects the event, apart from the number of events.
func (q *Query) has(g *glance, line []byte) bool {
	return g.seq > q.After && (q.Before == 0 || g.seq < q.Before) && q.matches(g) && q.keeps(g, line)
}

func (q *Query) count(f io.ReaderAt, from, to int64) (n int, err error) {
	err = eachRaw(f, from, to, func(line []byte, _, _ int64) bool {
		if g, bad := look(line); bad == nil && q.has(&g, line) {
			n++
		}
		return true
	})
	return n, err
}

// walk goes through pieces of the log. It yields a line once it has seen the next one.
type walk struct {
	q     *Query
	skip  int // number of wanted lines to leave out
	yield func([]byte, error) bool
	over  bool // the caller wants no more lines

	// The line that was seen last.
	ok     bool // it is whole, and the next line has to continue it
	seq    uint64
	hash   []byte
	part   *part
	at     int64  // where it begins there
	wanted []byte // the line, where it is still to be handed out

	told place // the last line that was reported
}

// place is a line of a part, by its number from 1 and by where it begins.
type place struct {
	part *part
	line uint64
	at   int64
}

func (w *walk) run(ctx context.Context, parts []part, pieces []piece) error {
	for i := len(pieces) - 1; i >= 0 && !w.over; i-- {
		p := pieces[i]
		f, done, err := parts[p.part].open()
		if errors.Is(err, fs.ErrNotExist) {
			return errors.New("its oldest segment was just deleted by retention ([events] in the configuration): try again")
		}
		if err != nil {
			return err
		}
		err = eachRaw(f, p.from, p.to, func(line []byte, at, _ int64) bool {
			w.see(line, &parts[p.part], at)
			return !w.over
		})
		if err == nil {
			err = ctx.Err()
		}
		if err == nil && !w.over && (i == 0 || !pieces[i-1].follows(p, parts)) {
			err = w.leave(f, parts, p)
		}
		done()
		if err != nil {
			return err
		}
	}
	return nil
}

// leave looks at the line after a piece, where the next piece does not begin with it.
func (w *walk) leave(f io.ReaderAt, parts []part, p piece) error {
	to := p.to
	if to == parts[p.part].end {
		if p.part+1 == len(parts) {
			w.release()
			return nil
		}
		next, done, err := parts[p.part+1].open()
		if err != nil {
			return err
		}
		defer done()
		f, to = next, 0
	}
	err := eachRaw(f, to, to+MaxLine, func(line []byte, _, _ int64) bool {
		if g, bad := look(line); bad == nil {
			w.judge(&g)
		}
		return false
	})
	w.release()
	w.ok = false
	return err
}

// see takes the next line.
func (w *walk) see(line []byte, p *part, at int64) {
	g, bad := look(line)
	if bad == nil {
		w.judge(&g)
	}
	if w.release(); w.over {
		return
	}
	if bad == nil && w.ok && string(g.kind) != string(LogBreak) && g.seq != w.seq+1 {
		w.tell(p, at, fmt.Sprintf("has sequence number %d, expected %d: lines are missing, moved or repeated", g.seq, w.seq+1))
	}
	if w.ok = bad == nil; !w.ok {
		w.tell(p, at, bad.Error())
		return
	}
	w.seq, w.hash, w.part, w.at = g.seq, append(w.hash[:0], g.hash...), p, at
	if w.q.has(&g, line) {
		if w.skip > 0 {
			w.skip--
			return
		}
		w.wanted = append(w.wanted[:0], line...)
	}
}

// judge checks that the next line continues the one that was seen last.
func (w *walk) judge(next *glance) {
	if w.ok && string(next.kind) != string(LogBreak) && next.seq == w.seq+1 && !bytes.Equal(next.prev, w.hash) {
		w.wanted = w.wanted[:0]
		w.tell(w.part, w.at, "was replaced: the line behind it continues another one")
	}
}

// release yields the line that was held back.
func (w *walk) release() {
	if len(w.wanted) > 0 && !w.over {
		w.over = !w.yield(w.wanted, nil)
	}
	w.wanted = w.wanted[:0]
}

func (w *walk) tell(p *part, at int64, reason string) {
	if w.over {
		return
	}
	if w.told.part != p || at < w.told.at {
		w.told = place{part: p, line: 1}
	}
	if f, done, err := p.open(); err == nil {
		_ = eachRaw(f, w.told.at, at, func([]byte, int64, int64) bool { w.told.line++; return true })
		w.told.at = at
		done()
	}
	w.over = !w.yield(nil, &Broken{Line: w.told.line, Offset: at, File: p.name(), Reason: reason})
}

// eachRaw hands on the lines of f that begin between two offsets, until fn returns false: each with its offset and its
// size. A line that is too long for the log comes as nil.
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

// cut finds where a line begins so that about want bytes of whole lines are between it and to, where another one begins or the file ends. It
// does not go below low.
func cut(f io.ReaderAt, low, to, want int64) (int64, error) {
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

// numberAt is the number of the line that begins at that offset; 0: that can't be read.
func numberAt(f io.ReaderAt, at int64) uint64 {
	b := make([]byte, len(seqPrefix(1<<63)))
	n, _ := f.ReadAt(b, at)
	m := members{rest: b[:n]}
	if seq := m.number(`{"seq":`); !m.bad {
		return seq
	}
	return 0
}

// settledEnd is where the last line ends that is durable in f, the file at the log's path.
func settledEnd(ctx context.Context, f *os.File) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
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
	// A crash may have left the end of the last line without all that precedes it. If the file is locked, a writer is
	// still at work on that line.
	if !locked || end == st.Size() && bytes.IndexByte(line, 0) >= 0 {
		end -= int64(len(line))
	}
	return end, nil
}

// lastLine is the last complete line of f, and the offset of its end. If the line is too long for the log, it is only a
// part of it.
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

// errInterrupted says that work on an index gave way to a question that waits for one.
var errInterrupted = errors.New("interrupted")

// index is that of a part, up to date. pause is called between two stretches of making it, and may end that: what is there then is kept.
func (h *History) index(ctx context.Context, p *part, f io.ReaderAt, pause func(worked time.Duration) error) (*index, error) {
	if x := h.known(p.first); x.fits(p, f) && x.done(p) {
		return x, nil
	}
	select {
	case <-h.turn:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { h.turn <- struct{}{} }()
	x := h.known(p.first) // another question may have made it meanwhile
	if !x.fits(p, f) {
		x, _ = loadIndex(h.indexPath(p.first))
	}
	if !x.fits(p, f) || p.closed && !x.Closed { // a segment is read once more when it is closed: it may have been changed since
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
	if p.closed && next.reaches(p) {
		next.Modified = p.modified
	}
	if grown := next.covered() - next.saved; !next.Modified.Equal(x.Modified) || grown >= saveBytes {
		_ = next.save(h.indexPath(p.first)) // if that fails, the index is made again later
	}
	h.keep(p.first, &next)
	return &next, err
}

// noPause is the pause of a question that itself waits for the index.
func noPause(time.Duration) error { return nil }

func (h *History) indexPath(first uint64) string {
	return filepath.Join(h.dir, filepath.Base(segmentPath("", first))[1:])
}

func (h *History) known(first uint64) *index {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.indexes[first]
}

// keep remembers an index, and forgets others where all would take too much memory.
func (h *History) keep(first uint64, x *index) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.indexes[first] = x
	all := 0
	for _, x := range h.indexes {
		all += x.bytes()
	}
	for other, x := range h.indexes {
		if all <= indexesBytes {
			return
		}
		if other != first {
			all -= x.bytes()
			delete(h.indexes, other)
		}
	}
}

// Tend keeps the indexes up to date until ctx is done, with a quarter of a processor at most, so that a question finds
// them there. For that it reads and checks each line once, and the lines of a closed segment again if somebody has
// written to the file. It calls damaged once for each file with a line that has been changed, with the time at which
// that was found.
func (h *History) Tend(ctx context.Context, damaged func(what string, found time.Time)) {
	told := map[string]bool{}
	for ctx.Err() == nil {
		wait := tendInterval
		if errors.Is(h.tend(ctx, func(what string, found time.Time) {
			if !told[what] {
				told[what] = true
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
	parts, done, err := h.parts(ctx)
	if err != nil {
		return err // there is no log yet, or its writers report what is wrong
	}
	defer done()
	pause := func(worked time.Duration) error {
		select {
		case <-time.After(3 * worked):
		case <-ctx.Done():
		}
		if h.hurry.Load() > 0 {
			return errInterrupted
		}
		return nil
	}
	there := map[string]bool{}
	var next *index // of the part behind
	for i := len(parts) - 1; i >= 0; i-- {
		p := &parts[i]
		there[filepath.Base(h.indexPath(p.first))] = true
		f, closeFile, err := p.open()
		if err != nil {
			return err
		}
		x, err := h.index(ctx, p, f, pause)
		if err == nil {
			whole := *x // lines that do not fill a stretch yet are checked, too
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
	// Those of deleted segments, and what a crash has left of writing one.
	entries, err := os.ReadDir(h.dir)
	for _, e := range entries {
		if !there[strings.TrimSuffix(e.Name(), ".new")] { // one that is just being written has that ending
			err = errors.Join(err, os.Remove(filepath.Join(h.dir, e.Name())))
		}
	}
	return err
}
