package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// A log grows in segments. Rotation has three steps:
//
//  1. under its lock, the active file is durably renamed to end in the number of its first line;
//  2. a new file is durably created at the log's path;
//  3. under the new file's lock, its first line continues the last line of the previous segment.
//
// A crash between 1 and 2 leaves no file at the log's path, and the next process to open the log creates it. A process
// that still has the closed file open finds another one at the path, and continues there.
//
// An expired segment is deleted after a log-trim event that holds the number and hash of its last line. The first
// remaining segment continues exactly that line, so removing more is detected.

// Limits bound the log's size.
type Limits struct {
	// SegmentBytes is the file size at which the log is rotated. 0 means never.
	SegmentBytes int64
	// KeepSegments is how many closed segments are kept. 0 means all.
	KeepSegments int
}

// errClosedSegment means that this Log has just closed the segment that it had open.
var errClosedSegment = errors.New("the segment was closed")

// openFile opens the file at the log's path, and creates it if there is none.
func openFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the event log: %w", err)
	}
	if err := syncDir(filepath.Dir(path)); err != nil {
		f.Close()
		return nil, fmt.Errorf("make the event log %s durable: %w", path, err)
	}
	return f, nil
}

// followRotation makes l.f the file at the log's path. It returns false if it had to switch files, and the new one must
// then be locked. l.f is locked.
func (l *Log) followRotation() (bool, error) {
	same, err := sameFile(l.f, l.path)
	if same {
		return true, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if l.loaded {
		closed, err := l.isClosedSegment()
		if err != nil {
			return false, err
		}
		if !closed {
			l.drainOldFile()
			l.tampered = "the file was moved, deleted or replaced"
		}
	}
	f, err := openFile(l.path)
	if err != nil {
		return false, err
	}
	old := l.f
	l.f, l.loaded, l.mayTrim = f, false, true
	return false, old.Close() // this also releases the lock
}

// isClosedSegment reports whether a writer has since closed the open file as a segment, and perhaps deleted it. If
// another program has moved the file instead, the next one does not continue it.
func (l *Log) isClosedSegment() (bool, error) {
	st, err := l.f.Stat()
	if err != nil {
		return false, fmt.Errorf("inspect the file: %w", err)
	}
	segs, err := segmentsOf(l.path)
	if err != nil {
		return false, err
	}
	for _, s := range segs {
		if was, err := os.Lstat(s.path); err == nil && os.SameFile(st, was) {
			return true, nil
		}
	}
	sys, ok := st.Sys().(*syscall.Stat_t)
	return ok && sys.Nlink == 0 && len(segs) > 0, nil
}

// load finds the end of the active file, once per file. The file is locked.
func (l *Log) load() error {
	if l.loaded {
		return nil
	}
	own, err := readHead(l.f)
	var broken *Broken
	if l.tampered != "" && (errors.As(err, &broken) || err == nil && l.hasExtraData(own)) {
		// For example, the file was emptied while a line was being written. No line can follow that, and an auditor may
		// want to see it.
		if err := os.Rename(l.path, fmt.Sprintf("%s.rest-%d", l.path, l.now().Unix())); err != nil {
			return fmt.Errorf("put aside what is left of the file: %w", err)
		}
		return errClosedSegment
	}
	h := own
	if err == nil && own.seq == 0 && l.tampered == "" {
		h, err = previousHead(l.path)
	}
	if err != nil {
		return err
	}
	if l.tampered == "" && (h.seq < l.head.seq || h.seq == l.head.seq && h.hash != l.head.hash) {
		l.tampered = "the file was deleted, or replaced by another one"
	}
	if l.tampered != "" {
		if h, err = l.resume(own); err != nil {
			return err
		}
	}
	l.head, l.bursts, l.loaded = h, nil, true
	return nil
}

// rotate closes the segment if it is large enough. If that fails, the file keeps growing.
func (l *Log) rotate() error {
	if l.limits.SegmentBytes <= 0 || l.head.size < l.limits.SegmentBytes {
		return nil
	}
	line, err := bufio.NewReaderSize(io.NewSectionReader(l.f, 0, l.head.size), MaxLine).ReadSlice('\n')
	if err != nil {
		return nil //nolint:nilerr // the log goes on in this file, and verification reports what is wrong
	}
	e, err := decode(line)
	if err != nil {
		return &Broken{Line: 1, Reason: err.Error()}
	}
	to := segmentPath(l.path, e.Seq)
	if _, err := os.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return nil // never replace another file of that name
	}
	if err := os.Rename(l.path, to); err != nil {
		return nil //nolint:nilerr // the log goes on in this file
	}
	// Make the rename durable first, so that a power failure cannot keep the new file and undo the rename.
	if err := syncDir(filepath.Dir(l.path)); err != nil {
		return fmt.Errorf("close a segment of the log: %w", withRemedy(err))
	}
	next, err := openFile(l.path)
	if err != nil { // for example, no inode is left: continue in this file
		if err := unix.Renameat2(unix.AT_FDCWD, to, unix.AT_FDCWD, l.path, unix.RENAME_NOREPLACE); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("continue with the segment that was closed last: %w", withRemedy(err))
		}
		if same, _ := sameFile(l.f, l.path); same {
			return nil
		}
		return errClosedSegment
	}
	return errors.Join(errClosedSegment, next.Close())
}

// tryTrim calls trim. It logs a failure once, and retries when the next segment is closed.
func (l *Log) tryTrim() {
	err := l.trim()
	if err == nil {
		return
	}
	l.mayTrim = false
	if l.trimFailureLogged || l.broken != nil {
		return
	}
	l.trimFailureLogged = true
	// If this fails too, so does the next append, which reports it to its caller.
	_ = l.write(Event{Kind: Fault, Actor: "audit", Detail: map[string]any{"reason": "old segments of the event log are not deleted: " + err.Error()}})
}

// trim deletes the oldest segments beyond KeepSegments, each after a log-trim event.
func (l *Log) trim() error {
	if !l.mayTrim || l.limits.KeepSegments <= 0 {
		return nil
	}
	segs, err := segmentsOf(l.path)
	if err != nil {
		return err
	}
	for ; len(segs) > l.limits.KeepSegments; segs = segs[1:] {
		f, err := os.Open(segs[0].path)
		if err != nil {
			return fmt.Errorf("open a segment that is to be deleted: %w", err)
		}
		end, err := readHead(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return fmt.Errorf("read a segment that is to be deleted: %w", err)
		}
		err = l.write(Event{Kind: LogTrim, Actor: "audit", Detail: map[string]any{
			"reason": fmt.Sprintf("%d closed segments are kept", l.limits.KeepSegments),
			"file":   filepath.Base(segs[0].path), "from": segs[0].first, "through": end.seq, "hash": end.hash,
		}})
		if err != nil {
			return err
		}
		if err := os.Remove(segs[0].path); err != nil {
			return fmt.Errorf("delete a segment: %w", err)
		}
		// The deletions become durable one after the other, so that no gap is left if a crash undoes some of them.
		if err := syncDir(filepath.Dir(l.path)); err != nil {
			return fmt.Errorf("delete a segment: %w", err)
		}
	}
	l.mayTrim = false
	return nil
}
