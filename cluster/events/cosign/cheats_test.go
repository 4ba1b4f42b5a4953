package cosign

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func mallory(lines [][]byte) int {
	return slices.IndexFunc(lines, func(l []byte) bool { return bytes.Contains(l, []byte("mallory")) })
}

func withoutMallory(l [][]byte) [][]byte { return slices.Delete(l, mallory(l), mallory(l)+1) }

func replaced(from, to string) func([][]byte) [][]byte {
	return func(l [][]byte) [][]byte {
		return [][]byte{bytes.Replace(bytes.Join(l, nil), []byte(from), []byte(to), 1)}
	}
}

func (m *machine) remove(pattern string) {
	all, err := filepath.Glob(m.path(pattern))
	for _, path := range all {
		err = errors.Join(err, os.RemoveAll(path))
	}
	m.must(err)
}

// Root of one host changes its files. Both other members raise an alarm and record it, what was signed before stays in the archive, and sealing goes on.
func TestRootOfOneHostCheats(t *testing.T) {
	t.Parallel()
	log := func(change func([][]byte) [][]byte) func(*machine) {
		return func(a *machine) { a.edit(a.log(), change) }
	}
	thoroughly := func(cheat func(*machine)) func(*machine) {
		return func(a *machine) { cheat(a); a.remove("sealed") }
	}
	cut := log(func(l [][]byte) [][]byte { return l[:mallory(l)] })
	recompute := log(func(l [][]byte) [][]byte { return rechain(withoutMallory(l)) })
	rename := log(func(l [][]byte) [][]byte {
		l[mallory(l)] = bytes.Replace(l[mallory(l)], []byte("mallory"), []byte("malfoys"), 1)
		return rechain(l)
	})
	report := func(a *machine) {
		a.edit(a.path("chronicle", "2026-01.jsonl"), replaced(`"unprotected"`, `  "protected"`))
	}
	const givenUp = "the events of a are no longer what it had signed"
	for name, c := range map[string]struct {
		running bool
		cheat   func(a *machine)
		found   string
	}{
		"a byte changed":              {false, log(replaced("mallory", "malfoys")), givenUp},
		"a byte changed, running":     {true, log(replaced("mallory", "malfoys")), givenUp},
		"a line dropped":              {false, log(withoutMallory), givenUp},
		"the first lines dropped":     {false, log(func(l [][]byte) [][]byte { return l[mallory(l)+1:] }), givenUp},
		"two lines exchanged":         {false, log(func(l [][]byte) [][]byte { i := mallory(l); l[i], l[i+1] = l[i+1], l[i]; return l }), givenUp},
		"the end cut off":             {false, cut, givenUp},
		"the end cut off, running":    {true, cut, givenUp},
		"the chain computed anew":     {false, recompute, givenUp},
		"the last 40 bytes cut":       {false, log(func(l [][]byte) [][]byte { all := bytes.Join(l, nil); return [][]byte{all[:len(all)-40]} }), givenUp},
		"the whole log deleted":       {false, func(a *machine) { a.remove("events.jsonl*") }, givenUp},
		"cut, and the seals deleted":  {false, thoroughly(func(a *machine) { a.remove("events.jsonl*") }), givenUp},
		"anew, and signed anew":       {false, thoroughly(rename), givenUp},
		"anew, with another key":      {false, thoroughly(func(a *machine) { recompute(a); a.remove("pki/seal.key") }), "a signs with another key"},
		"another key after a renewal": {false, func(a *machine) { a.serial, a.renews = "renewed", a.serial; a.remove("pki/seal.key") }, "a signs with another key"},
		"emptied, running":            {true, func(a *machine) { a.must(os.Truncate(a.log(), 0)) }, givenUp},
		"a report changed":            {true, report, "the reports of a are no longer what it had signed"},
		"a report signed anew":        {false, thoroughly(report), "the reports of a are no longer what it had signed"},
		"a month deleted":             {true, func(a *machine) { a.remove("chronicle/*") }, "the reports of a are no longer what it had signed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, w := trio(t)
			keys := keysOf(a, b, w)
			if c.running {
				c.cheat(a)
			} else {
				a.stop()
				c.cheat(a)
				a.start()
			}
			b.notices("a", c.found)
			w.notices("a", c.found)
			a.recordOperation("later")
			a.c.settle()
			r, events := a.proven(keys)
			first := r.Logs[slices.IndexFunc(r.Logs, func(l archive.LogReport) bool { return l.Log == keys[0].Log(seal.Reports, 1).Dir() })]
			for record, err := range r.Records(first) {
				a.must(err)
				events += string(record)
			}
			if !strings.Contains(events, `"unprotected"`) || !strings.Contains(events, "name:mallory what:add-user] true") || !strings.Contains(events, "name:later what:add-user] true") || !strings.Contains(strings.Join(r.Notes, "\n"), c.found) {
				t.Errorf("the archive of a itself has %q and\n%s", r.Notes, events)
			}
		})
	}
}

// A member whose binary does not abandon its log, and keeps signing, gets no cosignature. Both of its heads are kept as
// proof.
func TestAMemberSignsWhatItLikes(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	had := b.find(a.key.Log(seal.Events, 1)).state().head
	for found, size := range map[string]int64{"a shows 1 records": 1, "a has signed other records": had.Size} {
		var tree seal.Tree
		for range size {
			tree.Add([]byte("a lie"))
		}
		lie := a.key.SignHead(had.Log, &tree)
		if err := b.syncFromOwner(b.ctx, a.key.Key, lie, had, nil); err == nil {
			t.Errorf("%s: it is taken", found)
		}
		b.notices("a", found)
		if log := string(b.read(b.log())); !strings.Contains(log, lie.Sigs[0].Base64) || !strings.Contains(log, had.Sigs[0].Base64) {
			t.Errorf("%s: the proof is missing in %s", found, log)
		}
	}
	if now := b.find(had.Log).state().head; now.Point != had.Point {
		t.Errorf("b holds %v, and held %v", now.Point, had.Point)
	}
}

// A head that a member holds is not checked again. One that only looks like it is.
func TestWhatIsLikeAKnownHead(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	a.stop()
	sealed := b.find(a.key.Log(seal.Events, 1))
	known := sealed.state().head
	var tree seal.Tree
	tree.Add([]byte("a lie"))
	other := a.key.SignHead(known.Log, &tree)
	for name, c := range map[string]struct {
		shown seal.Signed
		good  bool
	}{
		"the same":                        {known.Signed, true},
		"another head":                    {other.Signed, true},
		"its text with another signature": {seal.Signed{Text: known.Text, Sigs: other.Sigs}, false},
		"another text with its signature": {seal.Signed{Text: other.Text, Sigs: known.Sigs}, false},
	} {
		if _, _, err := sealed.signed(seal.Head{Signed: c.shown}).open(b.find); (err == nil) != c.good {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCountsAreDeleted(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	a.wrongPasswords(5)
	a.c.calm()
	a.remove("events.jsonl.counts")
	b.notices("a", "a had counted 4 repeated events that its log does not summarize")
	w.notices("a", "4 of the kind access")
}

// A host is restored from a backup. That is an alarm until an operator gives the reason at another member. Nothing that
// the others had is lost.
func TestARestoredMachine(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	keys, backup := keysOf(a, b, w), t.TempDir()
	a.stop()
	a.must(os.CopyFS(backup, os.DirFS(a.dir)))
	a.start().recordOperation("eve")
	a.c.settle()
	a.stop()
	a.must(os.RemoveAll(a.dir), os.CopyFS(a.dir, os.DirFS(backup)))
	a.c.refuse(func(string, string, string) bool { return true })
	a.start().recordOperation("before the others are reached")
	a.must(a.ready(a.ctx), a.feed(a.ctx, a.feeds[0], false))
	a.c.refuse(nil)
	b.notices("a", "it has abandoned")
	w.notices("a", "it has abandoned")
	a.c.settle()

	if _, err := a.Accept(a.ctx, "a", "it was me", "root"); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a ends the alarms about itself: %v", err)
	}
	if err := a.ask(a.ctx, "b", AcceptCall, acceptance{Member: "a", Reason: "it was me"}, new(int)); err == nil {
		t.Error("a has b end them")
	}
	w.stop()
	if got, err := b.Accept(b.ctx, "a", "restored, ticket 17", "user:ada"); err != nil || got.Findings == 0 || !slices.Equal(got.Away, []string{"w"}) || b.faultText() != "[]" {
		t.Errorf("%+v, %v, %s", got, err, b.faultText())
	}
	w.start().notices("a", "it has abandoned")
	if got, err := b.Accept(b.ctx, "a", "restored, ticket 17", "user:ada"); err != nil || got.Findings == 0 || len(got.Away) > 0 || w.faultText() != "[]" {
		t.Errorf("%+v, %v, %s", got, err, w.faultText())
	}
	a.c.settle()
	r, events := a.proven(keys)
	for _, want := range []string{"name:eve ", "name:before the others are reached ", "a has restarted its events log", "about a: accepted: restored, ticket 17"} {
		if !strings.Contains(events+strings.Join(r.Notes, "\n"), want) {
			t.Errorf("%q is missing: %q\n%s", want, r.Notes, events)
		}
	}
}

// pass advances time for the alarms that are raised only after a timeout.
func (m *machine) pass(d time.Duration) (faults string) {
	for ; d >= 0; d -= m.Timing.SilenceTimeout / 10 {
		m.mu.Lock()
		m.lastTick = time.Now().Add(-24 * time.Hour)
		m.mu.Unlock()
		faults = m.faultText()
	}
	return faults
}

func TestAMemberHoldsBack(t *testing.T) {
	t.Parallel()
	for _, call := range []string{HeadsCall, RecordsCall} {
		a, b, w := trio(t)
		w.stop() // who is away is not blamed
		a.c.refuse(func(_, to, what string) bool { return to == "a" && what == call })
		a.c.eventually("b is refused", func() bool {
			a.recordOperation("more")
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.watches["a"].why != "" && b.watches["w"] == nil
		})
		if got := b.pass(0); got != "[]" {
			t.Errorf("after b itself has stood still for a day: %s", got)
		}
		if got := b.pass(b.Timing.SilenceTimeout); !strings.HasPrefix(got, "[{log-withheld a a is reachable, but has published no log head for 1h0m0s (no way there)") || strings.Contains(got, "} {") {
			t.Errorf("%s: %s", call, got)
		}
		a.c.eventually("a reports that no member has its newest events", func() bool {
			return strings.Contains(a.pass(a.Timing.UncosignedTimeout), "{log-unsealed alone no other member has cosigned the newest")
		})
		a.c.refuse(nil)
		a.c.calm()
		a.c.eventually("it is over", func() bool { return b.faultText() == "[]" && !strings.Contains(a.faultText(), "log-unsealed") })
		if !bytes.Contains(b.read(b.log()), []byte(`"what":"withheld"`)) {
			t.Errorf("b has not recorded it: %s", b.read(b.log()))
		}
		for _, want := range []int{1, 0} { // it can be explained, once
			if got, err := b.Accept(b.ctx, "a", "its disk was full", "user:ada"); err != nil || got.Findings != want {
				t.Errorf("accepted %+v, %v; want %d", got, err, want)
			}
		}
	}
}

// Whatever a member is asked, it answers or refuses.
func FuzzQuestions(f *testing.F) {
	c := newCluster(f)
	c.pace.LongPoll = time.Millisecond
	a, b := c.add("a").start(), c.add("b")
	<-a.opened
	key := seal.NewSigner("c1", "b", [32]byte{}).String()
	for _, seed := range []string{
		`{"key":"` + key + `","all":true}`, `{"log":"` + a.key.Log(seal.Events, 1).String() + `","from":0,"to":1}`, `{"log":"../../x","from":-1}`, `{"id":"1","for":"x"}`, `{"member":"w"}`, `null`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for what, answer := range a.handlers() {
			if got, err := answer(context.Background(), b.peer(), body); err == nil && got == nil {
				t.Errorf("%s: neither an answer nor an error", what)
			}
		}
	})
}
