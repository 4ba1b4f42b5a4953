package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// writeChain writes a log of n events without waiting for a disk, in segments of that size, or in one file if it is 0.
// It numbers and links the events that next returns.
func writeChain(t testing.TB, path string, n, segment int, next func(seq int) *Event) {
	t.Helper()
	var file bytes.Buffer
	first, prev := uint64(1), genesis
	write := func(name string) {
		if err := os.WriteFile(name, file.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		file.Reset()
	}
	for seq := 1; seq <= n; seq++ {
		e := next(seq)
		e.Seq, e.Prev = uint64(seq), prev
		line, err := e.encode()
		if err != nil {
			t.Fatal(err)
		}
		if prev = e.Hash; segment > 0 && file.Len() > segment {
			write(segmentPath(path, first))
			first = e.Seq
		}
		file.Write(line)
	}
	write(path)
}

// script writes a log of n random events in segments of that size, and returns them.
func script(t testing.TB, path string, n int, segment int) []Event {
	t.Helper()
	r := rand.New(rand.NewPCG(1, uint64(n)))
	all, at := make([]Event, n), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	writeChain(t, path, n, segment, func(seq int) *Event {
		i := seq - 1
		at = at.Add(time.Duration(r.IntN(90)-10) * time.Second) // clocks are put back now and then
		e := &all[i]
		*e = Event{Time: at, Host: "a", Kind: []Kind{Fault, Heal, Operator}[r.IntN(3)], Guest: []string{"", "ehr", "pacs"}[r.IntN(3)]}
		e.Actor = []string{"daemon", "user:jürgen", `o"neil\`}[r.IntN(3)]
		if i == n/3 {
			e.Guest, e.Actor = "rare", "user:rare"
		}
		if i%50 == 0 {
			e.Detail = map[string]any{"reason": strings.Repeat("long ", r.IntN(2000))}
		}
		return e
	})
	return all
}

func numbers(t testing.TB, h *History, q Query) (seqs []uint64) {
	t.Helper()
	for e, err := range h.Events(t.Context(), q) {
		if err != nil {
			t.Fatalf("%+v: %v", q, err)
		}
		seqs = append(seqs, e.Seq)
	}
	return seqs
}

// Whatever is asked, with indexes or without, the answer is that of reading everything.
func TestHistoryFindsWhatReadingFinds(t *testing.T) {
	for name, segment := range map[string]int{"one file": 0, "segments": 400 << 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := logPath(t)
			all := script(t, path, 5000, segment)
			h := OpenHistory(path)
			r := rand.New(rand.NewPCG(2, 3))
			pick := func(names ...string) string { return names[r.IntN(len(names))] }
			for round := range 40 {
				q := Query{Filter: Filter{Guest: pick("", "", "ehr", "rare", "nobody"), Actor: pick("", "", "user:jürgen", `o"neil\`)}}
				if r.IntN(3) == 0 {
					q.Kinds = []Kind{Heal, Operator}[:1+r.IntN(2)]
				}
				if r.IntN(3) == 0 {
					q.Since = all[r.IntN(len(all))].Time
				}
				if r.IntN(3) == 0 {
					q.Until = all[r.IntN(len(all))].Time
				}
				if r.IntN(3) == 0 {
					q.After = uint64(r.IntN(len(all) + 10))
				}
				if r.IntN(3) == 0 {
					q.Before = uint64(r.IntN(len(all) + 10))
				}
				if r.IntN(2) == 0 {
					q.Newest = 1 + r.IntN(300)
				}
				var want []uint64
				for _, e := range all {
					if q.Match(e) && e.Seq > q.After && (q.Before == 0 || e.Seq < q.Before) {
						want = append(want, e.Seq)
					}
				}
				if q.Newest > 0 {
					want = want[max(0, len(want)-q.Newest):]
				}
				if got := numbers(t, h, q); !slices.Equal(got, want) {
					t.Fatalf("round %d: %+v finds %d events, there are %d", round, q, len(got), len(want))
				}
				if round%15 == 14 {
					h = OpenHistory(path) // the indexes come from disk, as far as they are there
				}
			}
		})
	}
}

// reads counts what is read of a file.
type reads struct {
	*os.File
	bytes int64
}

func (r *reads) ReadAt(p []byte, at int64) (int, error) {
	n, err := r.File.ReadAt(p, at)
	r.bytes += int64(n)
	return n, err
}

// What is asked for often costs what it brings, and not what is there.
func TestNewestEventsAreReadFromTheEnd(t *testing.T) {
	path := logPath(t)
	script(t, path, 12000, 0)
	size := int64(0)
	cost := func(h *History, q Query) (n int, bytes int64) {
		parts, done, err := h.files(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer done()
		p := &parts[0]
		size = p.end
		f := &reads{File: p.f}
		want := int64(tailBytes)
		var x *index
		if q.Guest != "" {
			if x, err = h.index(t.Context(), p, p.f, noPause); err != nil {
				t.Fatal(err)
			}
		}
		if x == nil {
			x = &index{}
		}
		if _, err := chooseFrom(f, p, x, &q, &want, func(from, to int64) (bool, error) {
			m, err := q.count(f, from, to)
			n += m
			return n < q.Newest, err
		}); err != nil {
			t.Fatal(err)
		}
		return n, f.bytes
	}
	h := OpenHistory(path)
	if n, bytes := cost(h, Query{Newest: 1}); n < 1 || bytes > 4*tailBytes+2*MaxLine {
		t.Errorf("the newest of %d bytes takes %d", size, bytes)
	}
	if n, bytes := cost(h, Query{Filter: Filter{Guest: "rare"}, Newest: 10}); n != 1 || bytes > 3*(stretchBytes+2*MaxLine) || bytes > size/4 {
		t.Errorf("a rare guest's event of %d bytes takes %d", size, bytes)
	}
}

// An index that is missing, damaged, half written or another log's changes no answer.
func TestIndexIsDerived(t *testing.T) {
	path := logPath(t)
	script(t, path, 5000, 400<<10)
	q := Query{Filter: Filter{Guest: "rare"}}
	want := numbers(t, OpenHistory(path), q)
	if len(want) != 1 {
		t.Fatalf("found %v", want)
	}
	files, err := filepath.Glob(path + ".index/*")
	if err != nil || len(files) < 3 {
		t.Fatalf("indexes %v, %v", files, err)
	}
	content := map[string][]byte{}
	for _, f := range files {
		if content[f], err = os.ReadFile(f); err != nil {
			t.Fatal(err)
		}
	}
	for name, change := range map[string]func(b []byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"half":      func(b []byte) []byte { return b[:len(b)/2] },
		"zeros":     func(b []byte) []byte { return make([]byte, len(b)) },
		"a bit":     func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"another's": func([]byte) []byte { return content[files[1]] },
	} {
		for _, f := range files {
			if err := os.WriteFile(f, change(bytes.Clone(content[f])), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := numbers(t, OpenHistory(path), q); !slices.Equal(got, want) {
			t.Errorf("%s: %v", name, got)
		}
	}
	// Another log at the same place, of which the indexes know nothing.
	for _, segment := range mustSegments(t, path) {
		if err := os.Remove(segment.path); err != nil {
			t.Fatal(err)
		}
	}
	other := script(t, path, 6000, 500<<10)
	if got := numbers(t, OpenHistory(path), q); !slices.Equal(got, []uint64{other[2000].Seq}) {
		t.Errorf("of another log: %v", got)
	}
	want = []uint64{other[2000].Seq}
	// Where it can't be written it is in memory.
	if err := errors.Join(os.RemoveAll(path+".index"), os.WriteFile(path+".index", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := numbers(t, OpenHistory(path), q); !slices.Equal(got, want) {
		t.Errorf("without a directory: %v", got)
	}
}

// The history of a tampered log shows no changed line, and reports what is wrong.
func TestHistoryShowsNoChangedLine(t *testing.T) {
	_, lines := sample(t, 8)
	lines[7] = append(lines[7], '\n')
	forged := func(l []byte, guest string) []byte {
		e, err := decode(l)
		if err != nil {
			t.Fatal(err)
		}
		e.Guest = guest
		if l, err = e.encode(); err != nil {
			t.Fatal(err)
		}
		return l
	}
	for _, c := range []struct {
		name   string
		change func([][]byte) [][]byte
		line   uint64
		reason string
		shown  string
	}{
		{"nothing", func(l [][]byte) [][]byte { return l }, 0, "", "[1 2 3 4 5 6 7 8]"},
		{"changed", func(l [][]byte) [][]byte { l[2] = bytes.Replace(l[2], []byte("db"), []byte("bd"), 1); return l }, 3, "was changed", "[1 2 4 5 6 7 8]"},
		{"with a new hash of its own", func(l [][]byte) [][]byte { l[2] = forged(l[2], "db"+"x"); return l }, 3, "was replaced", "[1 2 4 5 6 7 8]"},
		{"removed", func(l [][]byte) [][]byte { return append(l[:2], l[3:]...) }, 3, "expected 3", "[1 2 4 5 6 7 8]"},
		{"garbage", func(l [][]byte) [][]byte { l[4] = []byte("garbage\n"); return l }, 5, "not an event", "[1 2 3 4 6 7 8]"},
		{"a huge line", func(l [][]byte) [][]byte { l[4] = []byte(strings.Repeat("x", 3*MaxLine) + "\n"); return l }, 5, "not an event", "[1 2 3 4 6 7 8]"},
		{"torn", func(l [][]byte) [][]byte { l[7] = l[7][:40]; return l }, 0, "", "[1 2 3 4 5 6 7]"},
		{"the end never written", func(l [][]byte) [][]byte { clear(l[7][:60]); return l }, 0, "", "[1 2 3 4 5 6 7]"},
	} {
		for _, newest := range []int{0, 8} {
			cp := make([][]byte, len(lines))
			for i := range lines {
				cp[i] = bytes.Clone(lines[i])
			}
			path := logPath(t)
			if err := os.WriteFile(path, bytes.Join(c.change(cp), nil), 0o600); err != nil {
				t.Fatal(err)
			}
			var shown []uint64
			var broken *Broken
			for e, err := range OpenHistory(path).Events(t.Context(), Query{Newest: newest}) {
				if err != nil && !errors.As(err, &broken) {
					t.Fatal(err)
				} else if err == nil {
					shown = append(shown, e.Seq)
				}
			}
			if fmt.Sprint(shown) != c.shown || (broken == nil) != (c.line == 0) || broken != nil && (broken.Line != c.line || !strings.Contains(broken.Reason, c.reason)) {
				t.Errorf("%s: shown %v, reported %v", c.name, shown, broken)
			}
		}
	}
}

// A line is checked even if the filter excludes what follows it.
func TestForgedLineAtTheEndOfWhatIsRead(t *testing.T) {
	path := logPath(t)
	all := script(t, path, 5000, 400<<10)
	h := OpenHistory(path)
	if got := numbers(t, h, Query{Filter: Filter{Guest: "rare"}}); len(got) != 1 {
		t.Fatal(got)
	}
	segs := mustSegments(t, path)
	last := all[segs[1].first-2] // the last line of the first segment gets another content, and a hash that fits to it
	b, err := os.ReadFile(segs[0].path)
	if err != nil {
		t.Fatal(err)
	}
	was, err := last.encode()
	if err != nil {
		t.Fatal(err)
	}
	last.Guest = "rare"
	now, err := last.encode()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(segs[0].path, append(bytes.TrimSuffix(b, was), now...), 0o600); err != nil {
		t.Fatal(err)
	}
	var reported []string
	if err := h.tend(t.Context(), func(what string, _ time.Time) { reported = append(reported, what) }); err != nil {
		t.Fatal(err)
	}
	if len(reported) != 1 || !strings.Contains(reported[0], "does not continue") {
		t.Errorf("Tend reported %q", reported)
	}
	var broken *Broken
	n := 0
	for e, err := range h.Events(t.Context(), Query{Filter: Filter{Guest: "rare"}}) {
		if err != nil && !errors.As(err, &broken) {
			t.Fatal(err)
		}
		if err == nil {
			if n++; e.Seq == last.Seq {
				t.Error("the forged line was shown")
			}
		}
	}
	if n != 1 || broken == nil || !strings.Contains(broken.Reason, "replaced") {
		t.Errorf("%d events, and %v", n, broken)
	}
}

// Who follows gets each event once, while several write and segments are closed.
func TestFollowingByNumber(t *testing.T) {
	path := logPath(t)
	l := mustOpenLimited(t, path, Limits{SegmentBytes: 4000})
	other := mustOpen(t, path)
	h := OpenHistory(path)
	const n = 60
	go func() {
		for i := range n {
			w := []*Log{l, other}[i%2]
			_ = w.Append(context.Background(), Event{Kind: Fault, Guest: "ehr", Term: uint64(i)})
		}
	}()
	var terms []uint64
	for after := uint64(0); len(terms) < n; {
		head, err := h.Wait(t.Context(), after)
		if err != nil {
			t.Fatal(err)
		}
		for e, err := range h.Events(t.Context(), Query{Filter: Filter{Guest: "ehr"}, After: after, Before: head + 1}) {
			if err != nil {
				t.Fatal(err)
			}
			terms = append(terms, e.Term)
		}
		after = head
	}
	for i, term := range terms {
		if term != uint64(i) {
			t.Fatalf("event %d is %d of %v", i, term, terms)
		}
	}
	if err := h.tend(t.Context(), func(what string, _ time.Time) { t.Error(what) }); err != nil {
		t.Fatal(err)
	}
	// Those of deleted segments go.
	segs := mustSegments(t, path)
	if err := os.Remove(segs[0].path); err != nil {
		t.Fatal(err)
	}
	if err := h.tend(t.Context(), func(what string, _ time.Time) { t.Error(what) }); err != nil {
		t.Fatal(err)
	}
	if indexes, err := os.ReadDir(path + ".index"); err != nil || len(indexes) != len(segs)-1 {
		t.Errorf("%d indexes of %d segments are left, %v", len(indexes), len(segs)-1, err)
	}
}

// A writer on a disk that hangs has the log locked, and questions are answered all the same.
func TestQuestionsDoNotWaitForAWriter(t *testing.T) {
	path, _ := sample(t, 5)
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := lockFile(t.Context(), f, 2 /* LOCK_EX */); err != nil {
		t.Fatal(err)
	}
	if got := numbers(t, OpenHistory(path), Query{}); !slices.Equal(got, []uint64{1, 2, 3, 4}) {
		t.Errorf("with a line that may not be durable yet: %v", got)
	}
}

// Yielding the context's error to a loop that has ended would panic.
func TestReaderStopsWhileItsContextEnds(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	script(t, path, 10, 0)
	h := OpenHistory(path)
	for name, read := range map[string]func(context.Context) iter.Seq2[[]byte, error]{
		"Lines": func(ctx context.Context) iter.Seq2[[]byte, error] { return h.Lines(ctx, Query{}) },
		"Check": func(ctx context.Context) iter.Seq2[[]byte, error] { return h.Check(ctx, Query{}) },
		"Raw":   func(ctx context.Context) iter.Seq2[[]byte, error] { return h.Raw(ctx, 0) },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var errs []error
		read(ctx)(func(_ []byte, err error) bool {
			errs = append(errs, err)
			cancel()
			return false
		})
		cancel()
		if len(errs) != 1 || errs[0] != nil {
			t.Errorf("%s yields %v, want one line and no error", name, errs)
		}
	}
}
