package audit

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Other programs may take a log away: logrotate renames the file, or copies and empties it, or an operator frees up
// space. The next writer then continues with a log-break event, which follows the last line that the writer knows of
// and repeats that line's number and hash in its detail. So the missing part can be identified and restored. If it is
// still in the log's directory, the writer that rotates the log turns it into a segment, and nothing is missing.

// Members of a log-break event's detail.
const (
	breakThrough = "through" // number of the last line that the writer knew of
	breakHash    = "hash"    // of that line
)

// breakReportDuration is how long Taken reports a break.
const breakReportDuration = 24 * time.Hour

// Missing is the error for lines that were removed, according to a log-break event.
type Missing struct {
	Through uint64 // number of the last of them
	Event   Event  // the log-break event
}

func (m *Missing) Error() string {
	return fmt.Sprintf("lines before number %d are missing, through number %d: line %d of %s reports that %v",
		m.Event.Seq, m.Through, m.Event.Seq, m.Event.Time.Format(time.RFC3339), m.Event.Detail["reason"])
}

// missing returns a *Missing if e is a log-break event that does not continue the line with the given number and hash,
// or knows of later lines.
func (e *Event) missing(seq uint64, hash string) *Missing {
	if e.Kind != LogBreak {
		return nil
	}
	through, _ := e.Detail[breakThrough].(float64)
	if e.checkFollows(seq, hash) == nil && uint64(through) == seq && e.Detail[breakHash] == hash {
		return nil
	}
	return &Missing{Through: max(uint64(through), e.Seq-1), Event: *e}
}

// detectTampering describes how the file was truncated or overwritten since this Log last used it, or returns "". The
// file is locked.
func (l *Log) detectTampering() (string, error) {
	if !l.loaded || l.head.size == 0 {
		return "", nil
	}
	st, err := l.f.Stat()
	if err != nil {
		return "", fmt.Errorf("inspect the file: %w", err)
	}
	if st.Size() < l.head.size {
		return fmt.Sprintf("the file was cut from %d to %d bytes", l.head.size, st.Size()), nil
	}
	end := make([]byte, hashSize)
	if _, err := l.f.ReadAt(end, l.head.size-int64(len(end))); err != nil {
		return "", fmt.Errorf("read the newest event: %w", err)
	}
	begin := make([]byte, 1)
	if _, err := l.f.ReadAt(begin, 0); err != nil {
		return "", fmt.Errorf("read the first event: %w", err)
	}
	if string(end) != hashHead+l.head.hash+hashTail || begin[0] != '{' {
		return "the file was truncated, or written by another program", nil
	}
	return "", nil
}

// resume determines where to continue in a file that is no longer what this Log knew. own is the end of the lines in
// it. Unless another writer has already logged the break, resume sets l.pendingBreak. The file is locked.
func (l *Log) resume(own head) (head, error) {
	known, reason := l.head, l.tampered
	if own.seq != 0 {
		first, there := l.continues(known)
		if there {
			l.tampered = ""
			if first.Kind == LogBreak {
				_, _ = l.restoreSegment(head{seq: first.Seq - 1, hash: first.Prev}) // its writer may have lacked permission for this; Verify reports what stays missing
			}
			return own, nil
		}
	}
	if err := l.f.Truncate(own.size); err != nil { // a line may have been cut in two
		return own, fmt.Errorf("cut off half a line: %w", withRemedy(err))
	}
	if own.seq == 0 {
		own = head{seq: known.seq, hash: known.hash}
		end, err := l.restoreSegment(known)
		switch {
		case err != nil:
			reason += "; what was in it could not be put back: " + err.Error()
		case end.seq != 0:
			reason += "; what was in it was found beside it, and put back"
			own.seq, own.hash, known = end.seq, end.hash, end
		}
	}
	l.tampered = ""
	l.pendingBreak = &Event{Kind: LogBreak, Actor: "audit", Detail: map[string]any{"reason": reason, breakThrough: known.seq, breakHash: known.hash}}
	return own, nil
}

// hasExtraData reports whether more than a partial line follows end.
func (l *Log) hasExtraData(end head) bool {
	rest, err := io.ReadAll(io.NewSectionReader(l.f, end.size, MaxLine))
	return err != nil || len(rest) == MaxLine || bytes.IndexByte(rest, '\n') >= 0
}

// writePendingBreak writes the pending log-break event. If that fails, the next call determines again where to
// continue, because another writer may have written meanwhile.
func (l *Log) writePendingBreak() error {
	if l.pendingBreak == nil {
		return nil
	}
	e := *l.pendingBreak
	l.pendingBreak = nil
	if err := l.write(e); err != nil {
		l.tampered, l.loaded = fmt.Sprint(e.Detail["reason"]), false
		l.head = head{seq: e.Detail[breakThrough].(uint64), hash: e.Detail[breakHash].(string)}
		return err
	}
	return nil
}

// continues returns the first event of the file, and whether the file contains the known line or starts after it.
func (l *Log) continues(known head) (first Event, there bool) {
	st, err := l.f.Stat()
	if err != nil {
		return first, false
	}
	err = eachLine(io.NewSectionReader(l.f, 0, st.Size()), func(e Event) bool {
		if first.Seq == 0 {
			first = e
			there = e.Seq > known.seq+1 || e.checkFollows(known.seq, known.hash) == nil
		}
		there = there || e.Seq == known.seq && e.Hash == known.hash
		return !there && e.Seq < known.seq
	})
	return first, err == nil && there
}

// eachLine calls fn for each event in a file of the log, until one is broken or fn returns false.
func eachLine(f io.Reader, fn func(Event) bool) error {
	r := bufio.NewReaderSize(f, MaxLine)
	for {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if err != nil {
			return err
		}
		e, err := decode(line)
		if err != nil || !fn(e) {
			return err
		}
	}
}

// restoreSegment searches the log's directory for a file that contains the known line, and makes it a closed segment.
// It returns the end of that file, or the zero head if there is none.
func (l *Log) restoreSegment(known head) (head, error) {
	if l.limits.SegmentBytes <= 0 || known.seq == 0 {
		return head{}, nil // only the writer that rotates the log may do this
	}
	dir, name := filepath.Dir(l.path), filepath.Base(l.path)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return head{}, err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), name) || e.Name() == name || !e.Type().IsRegular() {
			continue
		}
		first, end := wholeFile(filepath.Join(dir, e.Name()), known)
		if end.seq == 0 {
			continue
		}
		if err := os.Link(filepath.Join(dir, e.Name()), segmentPath(l.path, first)); err != nil {
			return head{}, err
		}
		return end, syncDir(dir)
	}
	return head{}, nil
}

// wholeFile returns the number of a file's first line and its end, if its lines form an intact chain that contains the
// known line.
func wholeFile(path string, known head) (first uint64, end head) {
	f, err := os.Open(path)
	if err != nil {
		return 0, head{}
	}
	defer f.Close()
	there := false
	err = eachLine(f, func(e Event) bool {
		if first == 0 {
			first = e.Seq
		} else if e.checkFollows(end.seq, end.hash) != nil {
			there = false
			return false
		}
		end.seq, end.hash = e.Seq, e.Hash
		there = there || e.Seq == known.seq && e.Hash == known.hash
		return there || e.Seq < known.seq
	})
	if err != nil || !there {
		return 0, head{}
	}
	return first, end
}

// Taken describes what other programs have done to the log in the last day, according to its events. It returns "" if
// this Log knows of nothing.
func (l *Log) Taken() string {
	e := l.lastBreak.Load()
	if e == nil || l.now().Sub(e.Time) > breakReportDuration {
		return ""
	}
	return fmt.Sprint(e.Detail["reason"])
}
