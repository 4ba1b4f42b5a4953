package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// tornPath returns the file that holds a torn line during its repair.
//
// A crash during an append leaves part of a line. Truncating it is itself logged, and a crash during that must not lose
// the fact. The steps, all under the file's lock:
//
//  1. the torn part is written durably to path + ".torn";
//  2. the log is truncated durably;
//  3. a log-repair event that holds the torn part is appended;
//  4. the file of step 1 is removed.
//
// A process that opens the log and finds that file continues with step 3. After a crash between 3 and 4 the repair is
// logged twice.

func (l *Log) tornPath() string { return l.path + ".torn" }

// repair truncates tail, the bytes after l.head. kept is what an interrupted repair had truncated before: it is not
// logged yet, or tail is the torn attempt to log it.
func (l *Log) repair(tail, kept []byte) error {
	if reason := notTorn(tail, l.head.seq+1, l.head.size); reason != "" {
		return &Broken{Line: l.head.seq + 1, Offset: l.head.size, Reason: reason}
	}
	if bytes.HasSuffix(kept, tail) {
		tail = kept
	} else {
		tail = append(kept, tail...)
	}
	if err := renameio.WriteFile(l.tornPath(), tail, 0o600); err != nil {
		return fmt.Errorf("keep the rest of an unfinished append: %w", err)
	}
	if err := syncDir(filepath.Dir(l.path)); err != nil {
		return fmt.Errorf("keep the rest of an unfinished append: %w", err)
	}
	if err := l.f.Truncate(l.head.size); err != nil {
		return fmt.Errorf("cut off the rest of an unfinished append: %w", err)
	}
	if err := l.f.Sync(); err != nil {
		l.broken = fmt.Errorf("cut off the rest of an unfinished append: %w", withRemedy(err))
		return l.broken
	}
	return l.logRepair(tail)
}

// finishRepair resumes a repair that a crash has interrupted, and starts one if the log ends in a torn append.
func (l *Log) finishRepair() error {
	kept, err := os.ReadFile(l.tornPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("look for an interrupted repair: %w", err)
	}
	interrupted := err == nil
	before := l.head.seq
	if err := l.catchUp(kept); err != nil {
		return err
	}
	if interrupted && l.head.seq == before { // otherwise the repair was restarted, and is done
		return l.logRepair(kept)
	}
	return nil
}

func (l *Log) logRepair(tail []byte) error {
	text := bytes.TrimRight(tail, "\x00")
	sum := sha256.Sum256(tail)
	err := l.write(Event{Kind: LogRepair, Actor: "audit", Detail: map[string]any{
		"reason": "the last line had no end, as after a crash in the middle of an append; it is not known whether it had been acknowledged",
		"bytes":  len(tail),
		"sha256": hex.EncodeToString(sum[:]),
		// JSON may escape one byte as six.
		"text": string(text[:min(len(text), MaxLine/8)]),
	}})
	if err != nil {
		return fmt.Errorf("log the repair of the event log: %w", err)
	}
	if err := os.Remove(l.tornPath()); err != nil {
		return fmt.Errorf("finish the repair of the event log: %w", err)
	}
	return nil
}

// sectorSize is the unit that a disk writes atomically, in bytes.
const sectorSize = 512

// notTorn returns why tail cannot be a torn append of line seq at the given offset, or "" if it is one. Append writes a
// line in one call, newline last, and only then acknowledges it. So a part without the newline was never acknowledged,
// and neither was one with whole unwritten sectors. Those, like blocks that were only allocated, read as zeros, which
// no line contains.
func notTorn(tail []byte, seq uint64, offset int64) string {
	part := bytes.TrimRight(tail, "\x00")
	holes := bytes.IndexByte(part, 0) >= 0
	want := seqPrefix(seq)
	for i := range min(len(part), len(want)) {
		if part[i] != want[i] && (part[i] != 0 || !holes) {
			return "has no end and is not the beginning of the next event"
		}
	}
	newline := bytes.IndexByte(part, '\n')
	switch {
	case len(tail) > MaxLine:
		return fmt.Sprintf("has %d bytes without an end: no append writes as much", len(tail))
	case newline >= 0 && (!holes || newline != len(tail)-1), holes && !wholeSectors(part, offset):
		return "is damaged, and more follows"
	}
	return ""
}

// wholeSectors reports whether no sector of p, which starts at the given file offset, is partly zero.
func wholeSectors(p []byte, offset int64) bool {
	for len(p) > 0 {
		n := min(sectorSize-int(offset%sectorSize), len(p))
		if zeros := bytes.Count(p[:n], []byte{0}); zeros != 0 && zeros != n {
			return false
		}
		p, offset = p[n:], offset+int64(n)
	}
	return true
}
