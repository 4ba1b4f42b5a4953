package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	os.Exit(m.Run())
}

var begin = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// trio is the logs of a, b and w, as a reads them.
type trio struct {
	*History
	t     testing.TB
	dir   string
	away  map[string]bool
	held  []Copy
	alter func(member string, p *page) error // what becomes of an answer on its way
}

func newTrio(t testing.TB) *trio {
	c := &trio{t: t, dir: t.TempDir(), away: map[string]bool{}, alter: func(string, *page) error { return nil }}
	c.History = New(Deps{
		Self: "a", Own: audit.OpenHistory(c.path("a")),
		Copies: func() []Copy { return c.held },
		Others: func() []Member { return []Member{{Name: "b", Alive: !c.away["b"]}, {Name: "w", Alive: !c.away["w"]}} },
		Ask: func(ctx context.Context, member, _ string, in, out any) error {
			body, _ := json.Marshal(in)
			answer, err := New(Deps{Own: audit.OpenHistory(c.path(member))}).Answer(ctx, pki.Peer{}, body)
			if err != nil {
				return err
			}
			*out.(*page) = answer.(page)
			return c.alter(member, out.(*page))
		},
	})
	for _, member := range []string{"a", "b", "w"} {
		c.write(member)
	}
	return c
}

func (c *trio) path(member string) string { return filepath.Join(c.dir, member) }

func (c *trio) write(member string, events ...audit.Event) {
	c.t.Helper()
	l, err := audit.Open(c.path(member), member)
	for _, e := range events {
		err = errors.Join(err, l.Append(c.t.Context(), e))
	}
	if err = errors.Join(err, l.Close()); err != nil {
		c.t.Fatal(err)
	}
}

// at are events at so many seconds.
func at(seconds ...int) (all []audit.Event) {
	for _, s := range seconds {
		all = append(all, audit.Event{Time: begin.Add(time.Duration(s) * time.Second), Kind: audit.Protect})
	}
	return all
}

// read returns the events like "a1 b1", with changed lines as "!".
func (c *trio) read(q Query) (string, End) {
	c.t.Helper()
	r, err := c.Open(c.t.Context(), q)
	if err != nil {
		c.t.Fatal(err)
	}
	var got []string
	r.Each(c.t.Context(), func(line []byte) bool {
		e, err := audit.ParseLine(line)
		if err != nil {
			c.t.Fatal(err)
		}
		got = append(got, fmt.Sprint(e.Host, e.Seq))
		return true
	}, func(string) bool { got = append(got, "!"); return true })
	return strings.Join(got, " "), r.End()
}

func (c *trio) is(q Query, want string) End {
	c.t.Helper()
	got, end := c.read(q)
	if got != want {
		c.t.Errorf("%+v: %q, want %q", q, got, want)
	}
	return end
}

func TestOneHistory(t *testing.T) {
	c := newTrio(t)
	c.write("a", at(1, 50, 2)...) // its clock was set back
	c.write("b", at(0, 60)...)
	c.is(Query{}, "b1 a1 a2 a3 b2")
	c.is(Query{Member: "b"}, "b1 b2")
	c.is(Query{After: map[string]uint64{"a": 1}, Newest: 1}, "a2 a3 b2")
	c.is(Query{After: map[string]uint64{"a": 3, "b": 99}}, "b1 b2") // b's has begun anew
	if end := c.is(Query{Newest: 5}, "b1 a1 a2 a3 b2"); end.Older {
		t.Error("there are no older ones")
	}
	// The clock of the witness is behind.
	c.write("b", audit.Event{Time: begin.Add(105 * time.Second), Kind: audit.Protect, Guest: "g", Term: 2})
	c.write("w", audit.Event{Time: begin.Add(100 * time.Second), Kind: audit.Assignment, Guest: "g", Term: 3})
	c.is(Query{Selection: Selection{Guest: "g"}}, "b3 w1")
	if _, err := c.Open(t.Context(), Query{Member: "x"}); err == nil {
		t.Error("opened the log of an unknown member")
	}
}

// Pages have each event once, though many have the same time, and though those of a topic are far between.
func TestPagesLoseNothing(t *testing.T) {
	c := newTrio(t)
	for i, member := range []string{"a", "b", "w"} {
		events := at(slices.Repeat([]int{7, 7, 7, 3 * i, 9}, 8)...)
		for j := 0; j < len(events); j += 9 + i {
			events[j].Kind, events[j].Detail = audit.OrderOutcome, map[string]any{"outcome": "refused", "order_id": fmt.Sprint(j)}
		}
		c.write(member, events...)
	}
	for s, n := range map[*Selection]int{{}: 120, {Topic: "exceptions"}: 13, {Order: "0"}: 3, {Topic: "refused", Kinds: []audit.Kind{audit.Protect}}: 0} {
		all, _ := c.read(Query{Selection: *s})
		seen := map[string]int{}
		for q := (Query{Selection: *s, Newest: 2, Before: map[string]uint64{}}); ; {
			got, end := c.read(q)
			for e := range strings.FieldsSeq(got) {
				seen[e]++
			}
			if !end.Older {
				break
			}
			for _, l := range end.Logs {
				q.Before[l.Name] = l.First
			}
		}
		if want := strings.Fields(all); len(want) != n || !slices.Equal(slices.Sorted(maps.Keys(seen)), slices.Sorted(slices.Values(want))) || slices.Contains(slices.Collect(maps.Values(seen)), 2) {
			t.Errorf("%+v: the pages have %v of %d: %s", *s, seen, n, all)
		}
	}
}

// Whatever is missing is reported, and the rest is shown.
func TestWhatIsMissingIsReported(t *testing.T) {
	c := newTrio(t)
	c.write("a", at(1)...)
	long := at(slices.Repeat([]int{2}, 80)...)
	for i := range long {
		long[i].Detail = map[string]any{"text": strings.Repeat("x", 60000)}
	}
	c.write("b", long...)
	c.write("w", at(3, 4)...)
	if got, _ := c.read(Query{}); strings.Count(got, "b") != len(long) {
		t.Errorf("a log of several pages: %s", got)
	}
	pages := 0
	c.alter = func(member string, _ *page) error {
		if member == "b" {
			if pages++; pages > 1 {
				return errors.New("the cable")
			}
		}
		return nil
	}
	got, end := c.read(Query{})
	if b := end.Logs[1]; !strings.HasSuffix(got, fmt.Sprint("b", b.Through, " w1 w2")) || b.Through >= 80 || !strings.Contains(b.Missing, "the cable") {
		t.Errorf("a log that breaks off: %s, %+v", got, b)
	}
	c.away["b"] = true
	if end := c.is(Query{}, "a1 w1 w2"); end.Logs[1].Missing != "it is not responding" {
		t.Errorf("%+v", end)
	}
	if _, err := c.Open(t.Context(), Query{Member: "b"}); err == nil {
		t.Error("the log of a member that is away is empty")
	}
	own, err := os.ReadFile(c.path("a"))
	if err != nil {
		t.Fatal(err)
	}
	for want, alter := range map[string]func(*page){
		"a1 w1":      func(p *page) { p.Lines[1] = []byte(`{"end":{}}` + "\n") },
		"a1 w2":      func(p *page) { slices.Reverse(p.Lines) },
		"! a1 a1 w2": func(p *page) { p.Lines[0] = own },
	} {
		c.alter = func(_ string, p *page) error { alter(p); return nil }
		if end := c.is(Query{}, want); end.Logs[2].Missing == "" && !strings.Contains(want, "!") {
			t.Errorf("%s: %+v", want, end)
		}
	}
	c.alter = func(string, *page) error { return nil }
	theirs, err := os.ReadFile(c.path("w"))
	if err = errors.Join(err, os.WriteFile(c.path("w"), bytes.Replace(theirs, []byte("protect"), []byte("prefect"), 1), 0o600)); err != nil {
		t.Fatal(err)
	}
	c.is(Query{}, "! a1 w2")
}

// A host that loses power leaves a request unanswered. The caller stops waiting once the host is known to be
// unresponsive.
func TestAMemberFallsSilent(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	c.write("a", at(1)...)
	var asked atomic.Bool
	c.p.Others = func() []Member { return []Member{{Name: "b", Alive: true, Silent: asked.Load()}} }
	c.p.Ask = func(ctx context.Context, _, _ string, _, _ any) error {
		asked.Store(true)
		<-ctx.Done()
		return ctx.Err()
	}
	if b := c.is(Query{}, "a1").Logs[1]; b.Missing != errUnresponsive.Error() { // and not that the time is over
		t.Errorf("%+v", b)
	}
}

// A review covers lines, not numbers: a log that was replaced is read from its beginning.
func TestSinceAReview(t *testing.T) {
	c := newTrio(t)
	c.write("a", at(1, 2)...)
	c.write("b", at(3)...)
	if _, err := c.Lines(t.Context(), map[string]uint64{"a": 3}); err == nil {
		t.Error("an event that is still to come can be reviewed")
	}
	some, err := c.Lines(t.Context(), map[string]uint64{"a": 1})
	if err != nil {
		t.Fatal(err)
	}
	c.is(Query{Reviewed: some}, "a2 b1")
	all, err := c.Lines(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	c.is(Query{Reviewed: all}, "")
	if err := os.Remove(c.path("b")); err != nil {
		t.Fatal(err)
	}
	c.write("b", at(4, 5)...)
	c.is(Query{Reviewed: all}, "b1 b2")
}

// keep makes a copy of a log as it is now. Earlier ones of the member have ended with that.
func (c *trio) keep(member, name string) {
	c.t.Helper()
	log, err := os.ReadFile(c.path(member))
	if err = errors.Join(err, os.WriteFile(c.path("copy-"+name), log, 0o600)); err != nil {
		c.t.Fatal(err)
	}
	for i := range c.held {
		c.held[i].Current = c.held[i].Current && c.held[i].Member != member
	}
	c.held = append(c.held, Copy{Name: name, Member: member, Path: c.path("copy-" + name), Current: true})
}

// What a member had recorded stays in the history when it is away, has cut its log, was replaced or has left; and nothing comes twice.
func TestEventsFromCopies(t *testing.T) {
	c := newTrio(t)
	c.write("b", at(1, 2)...)
	backup, err := os.ReadFile(c.path("b"))
	if err != nil {
		t.Fatal(err)
	}
	c.write("b", at(3, 4)...)
	c.keep("b", "b.1")
	c.write("b", at(5)...)
	c.is(Query{}, "b1 b2 b3 b4 b5")
	reviewed, err := c.Lines(t.Context(), map[string]uint64{"b": 3})
	if err != nil {
		t.Fatal(err)
	}

	c.away["b"] = true
	if b := c.is(Query{Member: "b"}, "b1 b2 b3 b4").Logs[0]; !b.Copied || b.Through != 4 || b.Missing == "" {
		t.Errorf("of a member that is away: %+v", b)
	}
	c.is(Query{After: map[string]uint64{"b": 5}}, "") // a follower, who is ahead of the copy
	c.away["b"] = false

	if err := os.WriteFile(c.path("b"), backup, 0o600); err != nil {
		t.Fatal(err)
	}
	c.write("b", at(6)...)
	c.keep("b", "b.2")
	c.is(Query{}, "b1 b2 b3 b4 b3")
	c.is(Query{Newest: 2}, "b4 b3")

	if err := os.Remove(c.path("b")); err != nil {
		t.Fatal(err)
	}
	c.write("b", at(7)...)
	c.keep("b", "b.other")
	c.write("gone", at(8)...)
	c.keep("gone", "gone.1")
	c.is(Query{}, "b1 b2 b3 b4 b3 b1 gone1")
	c.is(Query{Member: "gone"}, "gone1")
	c.write("a", at(9)...)
	c.keep("a", "a.1")
	c.held[len(c.held)-1].Current = false
	c.is(Query{Member: "a"}, "a1")
	c.is(Query{Reviewed: reviewed, Member: "b"}, "b1 b2 b4 b3 b1") // only b.1 has the line that was reviewed
}

func FuzzAnswer(f *testing.F) {
	c := newTrio(f)
	c.write("a", at(1, 2, 3)...)
	f.Add(`{"newest":9223372036854775807,"topic":"routine"}`)
	f.Add(`{"after_hash":"x","before":18446744073709551615,"newest":-4}`)
	f.Fuzz(func(t *testing.T, body string) {
		if p, err := c.Answer(t.Context(), pki.Peer{}, []byte(body)); err == nil && len(p.(page).Lines) > 3 {
			t.Errorf("%+v", p)
		}
	})
}

// A member has begun its log anew, and that one is not copied yet.
func TestNoLineComesTwice(t *testing.T) {
	c := newTrio(t)
	c.write("b", at(1, 2)...)
	c.keep("b", "b.1")
	c.held[0].Current = false
	c.write("b", at(3)...)
	c.is(Query{}, "b1 b2 b3")
}
