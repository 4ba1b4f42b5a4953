package audit

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Broken is the error for a line that differs from what was written.
type Broken struct {
	Line   uint64 // in its file, from 1; 0 if only the end of the log was examined
	Offset int64  // of its first byte in the file
	File   string // name of a closed segment; "" for the active file
	Reason string
	// Torn is true if the line is the remainder of an append interrupted by a crash, and not a sign of tampering. The
	// next writer truncates it.
	Torn bool
}

func (b *Broken) Error() string {
	of := ""
	if b.File != "" {
		of = " of " + b.File
	}
	if b.Line == 0 {
		return fmt.Sprintf("the last line%s (byte %d) %s", of, b.Offset, b.Reason)
	}
	return fmt.Sprintf("line %d%s (byte %d) %s", b.Line, of, b.Offset, b.Reason)
}

// Summary is the result of a verification.
type Summary struct {
	Events uint64    `json:"events"`
	From   uint64    `json:"from,omitempty"` // number of the first event; earlier ones were deleted, as log-trim events record
	First  time.Time `json:"first,omitzero"`
	Last   time.Time `json:"last,omitzero"`
	Head   string    `json:"head"` // hash of the last line
}

// Verify checks every line of the log at path, including closed segments: its hash, that it continues the previous
// line, and that every deleted segment has a log-trim event. It returns the first broken line as a *Broken, and the
// Summary then covers the lines before it. If all lines are intact but a log-break event shows that others were
// removed, the error is a *Missing. Writers may continue meanwhile: Verify covers what was there when it was called.
func Verify(path string) (Summary, error) {
	return VerifyWithProgress(path, func(Summary) error { return nil })
}

// VerifyWithProgress is like Verify, and calls progress after each line. An error from progress ends the check, and is
// returned.
func VerifyWithProgress(path string, progress func(Summary) error) (Summary, error) {
	var stopped error
	s := Summary{Head: genesis}
	before, trimmed := genesis, false
	var last uint64
	var atStart, later *Missing
	err := scan(path, decodeFast, func(e Event, err error) bool {
		if err != nil {
			return false
		}
		s.Events++
		switch missing := e.missing(last, s.Head); {
		case s.From == 0:
			s.From, s.First, before = e.Seq, e.Time, e.Prev
			atStart = missing
		case later == nil:
			later = missing
		}
		last, s.Last, s.Head = e.Seq, e.Time, e.Hash
		trimmed = trimmed || e.trims(s.From-1, before)
		stopped = progress(s)
		return stopped == nil
	})
	switch {
	case stopped != nil:
		err = stopped
	case err != nil:
	case atStart != nil && !trimmed:
		err = atStart
	case later != nil:
		err = later
	case s.From > 1 && !trimmed:
		err = &Broken{Line: 1, File: filepath.Base(segmentPath(path, s.From)), Reason: fmt.Sprintf(
			"has sequence number %d, and no event records the deletion of earlier ones: a segment was removed", s.From)}
	}
	if err != nil {
		return s, fmt.Errorf("verify the event log %s: %w", path, err)
	}
	return s, nil
}

// trims reports whether e records the deletion of a segment whose last line has the given number and hash.
func (e *Event) trims(seq uint64, hash string) bool {
	through, ok := e.Detail["through"].(float64)
	return e.Kind == LogTrim && ok && uint64(through) == seq && e.Detail["hash"] == hash
}

// Filter selects events. Its zero value selects all.
type Filter struct {
	Guest string    // events of this guest
	Kinds []Kind    // events of these kinds; empty means all
	Since time.Time // at or after this time
	Until time.Time // before this time; zero means no bound
	Actor string    // events of this actor; an API user's name needs no prefix
}

func (f *Filter) selectsActor(actor string) bool {
	return f.Actor == "" || actor == f.Actor || strings.TrimPrefix(actor, "user:") == f.Actor
}

// Match reports whether the filter selects e.
func (f Filter) Match(e Event) bool {
	return f.matches(&rawEvent{time: e.Time, kind: []byte(e.Kind), guest: []byte(e.Guest), actor: []byte(e.Actor)})
}

func (f *Filter) inTime(t time.Time) bool {
	return !t.Before(f.Since) && (f.Until.IsZero() || t.Before(f.Until))
}

// Read yields the events of the log at path that f selects. For a broken line it yields a *Broken, and continues if the
// caller does.
func Read(path string, f Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		err := scan(path, decode, func(e Event, err error) bool {
			if err != nil {
				return yield(Event{}, err)
			}
			return !f.Match(e) || yield(e, nil)
		})
		var broken *Broken
		if err != nil && !errors.As(err, &broken) { // broken lines have been reported already
			yield(Event{}, fmt.Errorf("read the event log %s: %w", path, err))
		}
	}
}

// followInterval is how often Follow polls for new events.
const followInterval = 200 * time.Millisecond

// Follow is like Read, and then waits for further events until ctx is done.
func Follow(ctx context.Context, path string, f Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		log, err := openAll(path)
		if err != nil {
			yield(Event{}, fmt.Errorf("open the event log: %w", err))
			return
		}
		defer func() { log.Close() }()
		s, err := log.scanner()
		if err != nil {
			yield(Event{}, fmt.Errorf("read the event log %s: %w", path, err))
			return
		}
		reportedAt := int64(-1) // offset of a damaged end that has been reported; it does not move
		tick := time.NewTicker(followInterval)
		defer tick.Stop()
		for {
			more, err := s.run(log.files[0], func(e Event, err error) bool {
				if b, ok := errors.AsType[*Broken](err); ok {
					if b.Torn || b.Offset == reportedAt {
						return true // the next writer repairs it
					}
					reportedAt = b.Offset
				}
				if err != nil {
					return yield(Event{}, err)
				}
				return !f.Match(e) || yield(e, nil)
			})
			if err != nil {
				yield(Event{}, fmt.Errorf("read the event log %s: %w", path, err))
				return
			}
			if !more {
				return
			}
			switch on, err := s.next(log, path); {
			case err != nil:
				yield(Event{}, fmt.Errorf("read the event log %s: %w", path, err))
				return
			case on:
				reportedAt = -1
				continue
			}
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	}
}

// scan decodes every line and calls fn with the event, or with an error for a broken line, until fn returns false. It
// returns the first broken line's error, or a read error.
func scan(path string, decode func([]byte) (Event, error), fn func(Event, error) bool) error {
	log, err := openAll(path)
	if err != nil {
		return err
	}
	defer log.Close()
	s, err := log.scanner()
	if err != nil {
		return err
	}
	s.decode = decode
	var first error
	for i, f := range log.files {
		if i > 0 {
			s.begin(log.name(i))
		}
		more, err := s.run(f, func(e Event, err error) bool {
			if first == nil {
				first = err
			}
			return fn(e, err)
		})
		if err != nil || !more {
			return errors.Join(err, first)
		}
	}
	return first
}

// scanner reads a log sequentially, in one or more runs.
type scanner struct {
	decode func(line []byte) (Event, error)
	file   string // name of the closed segment; "" for the active file
	offset int64
	line   uint64
	closed bool // the file will not grow any more
	seq    uint64
	hash   string
}

// begin continues at the start of another file.
func (s *scanner) begin(name string) {
	s.file, s.offset, s.line, s.closed = name, 0, 0, false
}

// run reads to the current end of the file. It returns false if fn did.
func (s *scanner) run(f *os.File, fn func(Event, error) bool) (bool, error) {
	end, err := settledSize(f)
	if err != nil {
		return false, err
	}
	if end < s.offset {
		return false, fmt.Errorf("the file has shrunk from %d to %d bytes while it was read", s.offset, end)
	}
	r := bufio.NewReaderSize(io.NewSectionReader(f, s.offset, end-s.offset), MaxLine)
	for {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			if len(line) == 0 {
				return true, nil
			}
			return fn(Event{}, s.classifyTail(line)), nil
		}
		size := int64(len(line))
		if errors.Is(err, bufio.ErrBufferFull) {
			n, err := skipLine(r)
			if err != nil {
				return false, err
			}
			size += n
			line = nil // too long to be one of ours
		} else if err != nil {
			return false, err
		}
		e, bad := s.decode(line)
		if bad != nil && s.offset+size == end {
			if b := s.classifyTail(line); b.Torn {
				return fn(Event{}, b), nil
			}
		}
		s.line++
		if bad == nil {
			if e.Kind != LogBreak { // a log-break event names its own predecessor, which Verify checks
				bad = e.checkFollows(s.seq, s.hash)
			}
			s.seq, s.hash = e.Seq, e.Hash
		} else {
			s.seq++
			s.hash = prevOf(r, s.hash)
		}
		at := s.offset
		s.offset += size
		if bad != nil {
			if !fn(Event{}, &Broken{Line: s.line, Offset: at, File: s.file, Reason: bad.Error()}) {
				return false, nil
			}
		} else if !fn(e, nil) {
			return false, nil
		}
	}
}

// classifyTail describes the last line, which is unterminated or damaged.
func (s *scanner) classifyTail(line []byte) *Broken {
	b := &Broken{Line: s.line + 1, Offset: s.offset, File: s.file, Reason: notTorn(line, s.seq+1, s.offset)}
	if b.Reason == "" && s.file == "" {
		b.Torn = true
		b.Reason = fmt.Sprintf("is an incomplete append of %d bytes, left by a crash; the next writer truncates it and logs that", len(line))
	} else if b.Reason == "" {
		b.Reason = "has no end, though another segment follows"
	}
	return b
}

// prevOf returns the prev of the line after a broken one, so that only the broken line is reported, and not its
// successor too.
func prevOf(r *bufio.Reader, otherwise string) string {
	b, _ := r.Peek(r.Size())
	if i := bytes.IndexByte(b, '\n'); i >= 0 {
		if e, err := decode(b[:i+1]); err == nil {
			return e.Prev
		}
	}
	return otherwise
}

// skipLine reads up to the next newline, or to the end, and counts the bytes.
func skipLine(r *bufio.Reader) (int64, error) {
	var n int64
	for {
		b, err := r.ReadSlice('\n')
		n += int64(len(b))
		if err == nil || errors.Is(err, io.EOF) {
			return n, nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return n, err
		}
	}
}

// settledSize returns the size of the file while no append is in progress.
func settledSize(f *os.File) (int64, error) {
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_SH)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("lock the file: %w", err)
		}
		break
	}
	defer func() { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }()
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// readHead finds and verifies the last line of the log. It ignores any unterminated data after it.
func readHead(f file) (head, error) {
	st, err := f.Stat()
	if err != nil {
		return head{}, err
	}
	// Enough for a torn append, a whole line before it, and the preceding newline.
	start := max(0, st.Size()-2*MaxLine-1)
	b := make([]byte, st.Size()-start)
	if _, err := f.ReadAt(b, start); err != nil && len(b) > 0 {
		return head{}, fmt.Errorf("read its end: %w", err)
	}
	last := bytes.LastIndexByte(b, '\n')
	if last < 0 {
		if start > 0 {
			return head{}, &Broken{Offset: start, Reason: "has no line end: the file is not an event log"}
		}
		return head{hash: genesis}, nil
	}
	begin := bytes.LastIndexByte(b[:last], '\n') + 1
	e, err := decode(b[begin : last+1])
	if err != nil && last == len(b)-1 && bytes.IndexByte(b[begin:], 0) >= 0 {
		// A crash may have left the end of the last line without all that precedes it. Then the line before it counts.
		if begin == 0 && start == 0 {
			return head{hash: genesis}, nil
		}
		if begin > 0 {
			last = begin - 1
			begin = bytes.LastIndexByte(b[:last], '\n') + 1
			e, err = decode(b[begin : last+1])
		}
	}
	if err != nil {
		return head{}, &Broken{Offset: start + int64(begin), Reason: err.Error()}
	}
	return head{e.Seq, e.Hash, start + int64(last) + 1}, nil
}
