package raftstate

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"
)

func quarantineCommand(kind QuarantineKind, host, by string) Command {
	return Command{Kind: QuarantineHost, Other: ProcessID{Host: host}, By: ProcessID{Host: by}, Out: kind, Reason: "it was silent"}
}

func readmit(kind QuarantineKind, host, by, operator string) Command {
	return Command{Kind: Readmit, Other: ProcessID{Host: host}, By: ProcessID{Host: by}, Out: kind, Operator: operator}
}

// taken is a guest that b has taken over from a.
func taken(t *testing.T) *world {
	w := newWorld(t)
	w.must(
		Command{Kind: Create, Spec: spec()},
		Command{Kind: Start, By: a1},
		Command{Kind: Mark, By: a1},
		Command{Kind: Protect, By: a1, Other: b1, Epoch: 3},
		Command{Kind: Promote, By: b1, Epoch: 5},
		Command{Kind: Mark, By: b1},
	)
	return w
}

func TestWhoIsFencedGetsNothing(t *testing.T) {
	w := taken(t)
	w.must(quarantineCommand(QuarantineFencing, "a", "b"))
	if why := w.refused(Command{Kind: Protect, By: b1, Other: a2, Epoch: 7}); !strings.Contains(why, "a is kept out (fencing, by b: it was silent)") {
		t.Error(why)
	}
	w.refused(quarantineCommand(QuarantineFencing, "b", "a")) // who is being fenced does not fence
	w.refused(quarantineCommand(QuarantineFencing, "a", "c")) // one at a time
	w.refused(readmit(QuarantineFencing, "a", "c", ""))       // it is b's
	w.must(quarantineCommand(QuarantineFencing, "a", "b"))    // it is reported again
	w.must(readmit(QuarantineFencing, "a", "b", ""), Command{Kind: Protect, By: b1, Other: a2, Epoch: 7})
	if len(w.s.Quarantines()) != 0 {
		t.Errorf("%+v", w.s.Quarantines())
	}
}

func TestNoFenceAgainstWhoIsNeeded(t *testing.T) {
	w := taken(t)
	w.refused(quarantineCommand(QuarantineFencing, "b", "a")) // the primary
	w.refused(quarantineCommand(QuarantineFencing, "b", "b"))
	w.must(Command{Kind: Protect, By: b1, Other: a2, Epoch: 7})
	w.refused(quarantineCommand(QuarantineFencing, "a", "b")) // who may take over
	// Of another guest it is the primary: the hosts must not shoot each other.
	w.must(Command{Kind: GoSolo, By: b1})
	w.must(Command{Kind: Create, Guest: "h", Spec: spec()}, Command{Kind: Start, Guest: "h", By: ProcessID{"a", 9}})
	if why := w.refused(quarantineCommand(QuarantineFencing, "a", "b")); !strings.Contains(why, "primary of guest h") {
		t.Error(why)
	}
	w.must(Command{Kind: Disclaim, Guest: "h", By: ProcessID{"a", 9}}, quarantineCommand(QuarantineFencing, "a", "b"))
	// And it does not become one behind the fencer's back.
	if why := w.refused(Command{Kind: Start, Guest: "h", By: ProcessID{"a", 10}}); !strings.Contains(why, "kept out") {
		t.Error(why)
	}
}

func TestAFlappingHost(t *testing.T) {
	w := taken(t)
	w.must(quarantineCommand(QuarantineFlapping, "a", "b"), quarantineCommand(QuarantineFlapping, "a", "w")) // two may come to see it
	w.refused(Command{Kind: Protect, By: b1, Other: a2, Epoch: 7})
	w.refused(readmit(QuarantineFlapping, "a", "b", "")) // only an operator ends it
	w.refused(quarantineCommand("dancing", "a", "b"))
	w.refused(quarantineCommand(QuarantineFlapping, "A B", "b"))
	// What has no other place starts there nevertheless.
	w.must(Command{Kind: Create, Guest: "h", Spec: spec()}, Command{Kind: Start, Guest: "h", By: ProcessID{"a", 9}})
	w.must(readmit(QuarantineFlapping, "a", "", "op"), Command{Kind: Protect, By: b1, Other: a2, Epoch: 7})
	// A right that it has stays: the loss of b is no time for scruples.
	w.must(quarantineCommand(QuarantineFlapping, "a", "b"), Command{Kind: Promote, By: a2, Epoch: 8})
}

// A host whose hardware is about to fail keeps what it has, and gets nothing new.
func TestAFailingHost(t *testing.T) {
	w := taken(t)
	w.must(Command{Kind: Protect, By: b1, Other: a2, Epoch: 7}, quarantineCommand(QuarantineFailing, "b", "b"))
	w.must(Command{Kind: Switchover, By: b1, Epoch: 9}) // that is what it is for
	w.must(Command{Kind: Mark, By: a2}, Command{Kind: GoSolo, By: a2})
	w.refused(Command{Kind: Protect, By: a2, Other: b1, Epoch: 11})
	w.refused(readmit(QuarantineFailing, "b", "b", ""))
	w.must(readmit(QuarantineFailing, "b", "", "op"), Command{Kind: Protect, By: a2, Other: b1, Epoch: 11})
}

// A duplicate that comes late does not undo what came after the first.
func TestLateDuplicatesOfKeepingOut(t *testing.T) {
	w := taken(t)
	out, in := quarantineCommand(QuarantineFlapping, "a", "b"), readmit(QuarantineFlapping, "a", "", "op")
	out.ID, in.ID = "out", "in"
	w.must(out, in, out)
	if len(w.s.Quarantines()) != 0 {
		t.Errorf("kept out again: %+v", w.s.Quarantines())
	}
	w.must(quarantineCommand(QuarantineFlapping, "a", "b"), in)
	if len(w.s.Quarantines()) != 1 {
		t.Error("readmitted again")
	}
	other := quarantineCommand(QuarantineFlapping, "c", "w")
	other.ID = "out"
	w.refused(other)
}

// What was refused stays refused, and what was ended is no leave to power a host off: it may run a guest by now.
func TestFencingIsAskedAgain(t *testing.T) {
	w := taken(t)
	no := quarantineCommand(QuarantineFencing, "b", "a") // b is the primary
	no.ID = "no"
	for range 2 {
		if why := w.refused(no); !strings.Contains(why, "is the primary") {
			t.Error(why)
		}
	}
	out := quarantineCommand(QuarantineFencing, "a", "b")
	out.ID = "out"
	w.must(out, out, readmit(QuarantineFencing, "a", "", "op"))
	if why := w.refused(out); !strings.Contains(why, "ended since") {
		t.Error(why)
	}
	w.must(quarantineCommand(QuarantineFencing, "a", "w")) // by another one
	w.refused(out)
}

func TestKeptOutSurvivesASnapshot(t *testing.T) {
	w := taken(t)
	w.must(quarantineCommand(QuarantineFlapping, "a", "b"), quarantineCommand(QuarantineFencing, "a", "b"))
	b, err := w.s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	s, err := Restore(b)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Quarantines(); len(got) != 2 || got[0].Kind != QuarantineFencing || got[1].Kind != QuarantineFlapping || got[1].By != "b" {
		t.Errorf("%+v", got)
	}
	if _, err := Restore(bytes.Replace(b, []byte(`"kind":"flapping"`), []byte(`"kind":"dancing"`), 1)); err == nil {
		t.Error("a kind that there is not was restored")
	}
	if _, err := Restore(bytes.Replace(b, []byte(`"kind":"flapping"`), []byte(`"kind":"fencing"`), 1)); err == nil {
		t.Error("a host was restored twice")
	}
}

func TestLostBy(t *testing.T) {
	w := newWorld(t)
	was := w.must(Command{Kind: Create, Spec: spec()})
	for _, step := range []struct {
		cmd  Command
		lost string
	}{
		{Command{Kind: Start, By: a1}, ""},
		{Command{Kind: Mark, By: a1}, ""},
		{Command{Kind: Protect, By: a1, Other: b1, Epoch: 3}, ""},
		{Command{Kind: Switchover, By: a1, Epoch: 4}, ""},
		{Command{Kind: Mark, By: b1}, ""},
		{Command{Kind: Promote, By: a1, Epoch: 5}, "b"},
		{Command{Kind: Mark, By: a1}, ""},
		{Command{Kind: Protect, By: a1, Other: b2, Epoch: 3}, ""},
		{Command{Kind: Surrender, By: a1}, "a"},
		{Command{Kind: Mark, By: b2}, ""},
		{Command{Kind: Protect, By: b2, Other: a2, Epoch: 3}, ""},
		{Command{Kind: GoSolo, By: b2}, ""},
		{Command{Kind: Protect, By: b2, Other: a2, Epoch: 3, Mirrored: true}, ""},
		{Command{Kind: Surrender, By: b2, Planned: true}, ""},
		{Command{Kind: Stop, By: a2}, ""},
	} {
		is := w.must(step.cmd)
		if got := LostBy(was, is); got != step.lost {
			t.Errorf("%s: lost by %q, expected %q", step.cmd.Kind, got, step.lost)
		}
		was = is
	}
}

// A reason that an earlier version has proposed may be cut within a character; the state can be restored all the same.
// This one proposes what fits.
func TestLongReasons(t *testing.T) {
	for cut, r := range []string{"x", "ж", "€", "😀"} {
		for before := range 4 {
			c := quarantineCommand(QuarantineFailing, "b", "a")
			c.Reason = strings.Repeat("x", before) + strings.Repeat(r, 600)
			s := NewState()
			if v := s.Apply(c, 1); !v.Applied {
				t.Fatal(v.Reason)
			}
			b, err := s.Snapshot()
			if err == nil {
				_, err = Restore(b)
			}
			if err != nil {
				t.Errorf("%d bytes of %q and many of %q: %v", before, "x", r, err)
			}
			if short := ShortReason(c.Reason); !utf8.ValidString(short) || len(short) > maxReasonBytes || len(short) < maxReasonBytes-cut || !strings.HasPrefix(c.Reason, short) {
				t.Errorf("%q became %d bytes: %q", r, len(short), short)
			}
		}
	}
}
