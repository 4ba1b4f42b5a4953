package audit

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A log that can't be opened is retried on each use, and reports how long it was unwritable.
func TestLogThatCanBeWrittenLater(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	path := filepath.Join(dir, "events.jsonl")
	l := OpenPatient(path, "host-a", Limits{})
	defer l.Close()
	if l.Unwritable() == nil {
		t.Error("it lies in no directory, and is called writable")
	}
	if err := l.Append(t.Context(), Event{Kind: Operator}); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("appended: %v", err)
	}
	if err := l.Check(t.Context()); err == nil {
		t.Error("checked without a complaint")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := l.Check(t.Context()); err != nil || l.Unwritable() != nil {
		t.Errorf("%v, %v", err, l.Unwritable())
	}
	mustAppend(t, l, Event{Kind: Operator})
	if all := readAll(t, path, Filter{}); len(all) != 2 || all[0].Detail["since"] == nil || all[1].Kind != Operator {
		t.Errorf("%+v", all)
	}
	if err := l.Check(t.Context()); err != nil || len(readAll(t, path, Filter{})) != 2 {
		t.Errorf("a check of a log that is well writes: %v", err)
	}
}

func TestUnwritable(t *testing.T) {
	l, f := openFailing(t, logPath(t))
	if err := l.Append(t.Context(), Event{}); err == nil || l.Unwritable() != nil {
		t.Errorf("an event without a kind: %v, %v", err, l.Unwritable())
	}
	f.write = func([]byte, int64) (int, error) { return 0, unix.ENOSPC }
	now := time.Now()
	l.now = func() time.Time { return now }
	for range 2 {
		if err := l.Append(t.Context(), Event{Kind: Fault}); err == nil {
			t.Fatal("written")
		}
		now = now.Add(time.Hour)
	}
	if err := l.Unwritable(); err == nil || !strings.Contains(err.Error(), "free up disk space") || l.failure.Load().since != now.Add(-2*time.Hour) {
		t.Errorf("%v", l.failure.Load())
	}
	f.write = nil
	mustAppend(t, l, Event{Kind: Fault})
	if err := l.Unwritable(); err != nil {
		t.Error(err)
	}
}
