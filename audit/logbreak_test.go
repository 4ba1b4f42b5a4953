package audit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// copyTo is how `copytruncate` begins.
func copyTo(t *testing.T, path, to string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(to, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Other programs interfere with a log that is in use. Writers continue, the log records what happened, and missing
// events are detectable.
func TestLogTakenFromItsWriters(t *testing.T) {
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		take func(t *testing.T, path string)
		gone uint64 // through this line lines are missing; 0: none is
	}{
		{"logrotate renames it", func(t *testing.T, path string) { must(t, os.Rename(path, path+".1")) }, 0},
		{"logrotate renames it and makes another", func(t *testing.T, path string) {
			must(t, os.Rename(path, path+".1"))
			must(t, os.WriteFile(path, nil, 0o600))
		}, 0},
		{"logrotate copies and empties it", func(t *testing.T, path string) {
			copyTo(t, path, path+"-20260131")
			must(t, os.Truncate(path, 0))
		}, 0},
		{"it is emptied", func(t *testing.T, path string) { must(t, os.Truncate(path, 0)) }, 4},
		{"it is deleted", func(t *testing.T, path string) { must(t, os.Remove(path)) }, 4},
		{"it is moved elsewhere", func(t *testing.T, path string) { must(t, os.Rename(path, filepath.Join(t.TempDir(), "log"))) }, 4},
		{"it is cut in a line", func(t *testing.T, path string) { must(t, os.Truncate(path, 300)) }, 4},
		{"it is cut in its first line", func(t *testing.T, path string) { must(t, os.Truncate(path, 10)) }, 4},
		{"an older copy is put in its place", func(t *testing.T, path string) {
			b, err := os.ReadFile(path)
			must(t, err)
			must(t, os.WriteFile(path+".new", []byte(strings.Join(strings.SplitAfter(string(b), "\n")[:2], "")), 0o600))
			must(t, os.Rename(path+".new", path))
		}, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := logPath(t)
			l, other := mustOpenLimited(t, path, Limits{SegmentBytes: 1 << 20}), mustOpen(t, path)
			mustAppend(t, l, Event{Kind: Fault, Term: 1}, Event{Kind: Fault, Term: 2})
			mustAppend(t, other, Event{Kind: Fault, Term: 3})
			mustAppend(t, l, Event{Kind: Fault, Term: 4})
			if l.Taken() != "" {
				t.Errorf("the log is untouched, but Taken reports %q", l.Taken())
			}
			c.take(t, path)
			mustAppend(t, l, Event{Kind: Heal})
			mustAppend(t, other, Event{Kind: Heal})
			mustAppend(t, l, Event{Kind: Heal})
			if l.Taken() == "" {
				t.Error("the log does not report that it was taken")
			}
			breaks := readAll(t, path, Filter{Kinds: []Kind{LogBreak}})
			if len(breaks) == 0 || len(readAll(t, path, Filter{Kinds: []Kind{Heal}})) != 3 {
				t.Fatalf("it holds %+v", readAll(t, path, Filter{}))
			}
			s, err := Verify(path)
			var m *Missing
			switch {
			case c.gone == 0 && (err != nil || s.From != 1 || s.Events != 4+1+3 || len(breaks) != 1):
				t.Errorf("%+v, %v, breaks %+v", s, err, breaks)
			case c.gone != 0 && (!errors.As(err, &m) || m.Through != c.gone):
				t.Errorf("%+v, %v; missing through %d", s, err, c.gone)
			}
		})
	}
}

// Who writes beside the one that may put files back goes on as well, and that one puts back what the other could not.
func TestLogTakenFromOneThatIsNotAllowedToPutItBack(t *testing.T) {
	path := logPath(t)
	l, other := mustOpenLimited(t, path, Limits{SegmentBytes: 1 << 20}), mustOpen(t, path)
	mustAppend(t, l, Event{Kind: Fault})
	mustAppend(t, other, Event{Kind: Fault})
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, other, Event{Kind: Heal})
	var m *Missing
	if _, err := Verify(path); !errors.As(err, &m) || m.Through != 2 {
		t.Errorf("%v", err)
	}
	mustAppend(t, l, Event{Kind: Heal})
	if s, err := Verify(path); err != nil || s.Events != 5 {
		t.Errorf("%+v, %v", s, err)
	}
}

// A line that is written while the file is emptied leaves a hole before it.
func TestLogEmptiedUnderALine(t *testing.T) {
	path := logPath(t)
	l, f := openFailing(t, path)
	mustAppend(t, l, Event{Kind: Fault}, Event{Kind: Fault})
	f.write = func(p []byte, at int64) (int, error) {
		if err := os.Truncate(path, 0); err != nil {
			return 0, err
		}
		return f.File.WriteAt(p, at)
	}
	mustAppend(t, l, Event{Kind: Fault})
	f.write = nil
	mustAppend(t, l, Event{Kind: Heal})
	var m *Missing
	if _, err := Verify(path); !errors.As(err, &m) || m.Through != 3 {
		t.Errorf("%v", err)
	}
	if rest, _ := filepath.Glob(path + ".rest-*"); len(rest) != 1 {
		t.Errorf("what was left is gone: %v", rest)
	}
}

// A forged event cannot hide a truncation.
func TestForgedBreak(t *testing.T) {
	path, lines := sample(t, 6)
	e := Event{Seq: 3, Kind: LogBreak, Prev: genesis, Detail: map[string]any{breakThrough: 2, breakHash: genesis}}
	forged, err := e.encode()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, append(append(append([]byte{}, lines[0]...), lines[1]...), forged...), 0o600); err != nil {
		t.Fatal(err)
	}
	var m *Missing
	if _, err := Verify(path); !errors.As(err, &m) {
		t.Errorf("%v", err)
	}
}
