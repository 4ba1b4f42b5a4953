package availability

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pollux-ha/pollux/cluster/health"
)

var start = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

func at(minute int) time.Time { return start.Add(time.Duration(minute) * time.Minute) }

// minutes reads a time: minutes since the start, or days and minutes, as 3d or 3d+60.
func minutes(t *testing.T, text string) int {
	t.Helper()
	days, rest, isDay := strings.Cut(text, "d")
	if !isDay {
		days, rest = "0", text
	}
	d, err := strconv.Atoi(days)
	m, err2 := strconv.Atoi(cmp.Or(rest, "0"))
	if err != nil || err2 != nil {
		t.Fatalf("%q", text)
	}
	return d*24*60 + m
}

// record parses a member's entries: "10 protected 3 a>b", "40 away 60" or "40 off 60". The number after the state is
// the visibility. The record is valid up to the minute until. "starts" is a start operation that has had no effect yet.
func record(t *testing.T, member string, until int, lines ...string) Record {
	t.Helper()
	r := Record{Member: member, Until: at(until)}
	for _, line := range lines {
		var begin, number, state, hosts string
		if n, _ := fmt.Sscan(line, &begin, &state, &number, &hosts); n < 3 {
			t.Fatalf("%q", line)
		}
		minute, end := minutes(t, begin), minutes(t, number)
		if state == "away" || state == "off" {
			r.Entries = append(r.Entries, Entry{Away: &Away{From: at(minute), To: at(end), Off: state == "off"}})
			continue
		}
		l := Observation{At: at(minute), Guest: "g", State: state, Visibility: Visibility(end)}
		l.Primary, l.Replica, _ = strings.Cut(hosts, ">")
		if state == "starts" {
			l.State, l.Code, l.Text = Stopped, "not-started", "a has no such image"
		}
		if state == Unprotected || state == Down {
			l.Code, l.Text = "why-"+state, "because"
		}
		r.Entries = append(r.Entries, Entry{Observation: &l})
	}
	return r
}

func describe(all []Stretch) string {
	var b strings.Builder
	for _, s := range all {
		fmt.Fprintf(&b, "%g-%g %s", s.From.Sub(start).Minutes(), s.To.Sub(start).Minutes(), strings.TrimSpace(s.State+" "+s.Code))
		if len(s.Dissenters) > 0 {
			fmt.Fprintf(&b, " say %s not %s", strings.Join(s.Observers, "+"), strings.Join(s.Dissenters, "+"))
		}
		b.WriteString(", ")
	}
	return strings.TrimSuffix(b.String(), ", ")
}

func TestWhatMembersKnowTogether(t *testing.T) {
	for name, c := range map[string]struct {
		records []Record
		want    string
	}{
		"one member": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 unprotected 3 a", "20 protected 3 a>b")},
			"0-10 protected, 10-20 unprotected why-unprotected, 20-60 protected",
		},
		"the primary's host is lost, and its record with it": {
			[]Record{record(t, "b", 60, "0 protected 2 a>b", "10 unprotected 3 b"), record(t, "w", 60, "0 protected 2 a>b", "10 unprotected 2 b")},
			"0-10 protected, 10-60 unprotected why-unprotected",
		},
		"a member was away, and the others were not": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 away 30", "30 protected 3 a>b"), record(t, "w", 60, "0 protected 2 a>b", "12 unprotected 2 a>b", "30 protected 2 a>b")},
			"0-12 protected, 12-30 unprotected why-unprotected, 30-60 protected",
		},
		"who is cut off does not count against the majority": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 down 1 a>b", "20 protected 2 b>a"), record(t, "b", 60, "0 protected 2 a>b", "10 unprotected 3 b", "20 protected 3 b>a")},
			"0-10 protected, 10-20 unprotected why-unprotected, 20-60 protected",
		},
		"who runs the guest alone is missed by the others": {
			[]Record{record(t, "a", 60, "0 unprotected 3 a", "10 unprotected 1 a", "40 away 60"), record(t, "w", 60, "0 unprotected 2 a", "20 down 1 a")},
			"0-40 unprotected why-unprotected, 40-60 down why-down",
		},
		"an isolated member counts where no other observed anything": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 down 1 a>b")},
			"0-10 protected, 10-60 down why-down",
		},
		"a witness that cannot reach the guest's host misses it, and the replica's host does not": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b"), record(t, "w", 60, "0 down 1 a>b")},
			"0-60 protected",
		},
		"all miss the guest, and its host reports that it is protected": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b"), record(t, "b", 60, "0 down 1 a>b"), record(t, "w", 60, "0 down 1 a>b")},
			"0-60 unprotected why-down",
		},
		"its host reports that it ran, and the others learned from that host that it did not": {
			[]Record{record(t, "a", 60, "0 unprotected 3 a"), record(t, "b", 60, "0 down 2 a"), record(t, "w", 60, "0 down 2 a")},
			"0-60 down why-down say b+w not a",
		},
		"the worse counts where two see equally well": {
			[]Record{record(t, "v", 60, "0 protected 2 a>b"), record(t, "w", 60, "0 down 2 a>b")},
			"0-60 down why-down say w not v",
		},
		"the guest's host alone reports that it is protected": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b", "20 unprotected 2 a>b", "30 protected 2 a>b"), record(t, "w", 60, "0 protected 2 a>b", "20 unprotected 2 a>b", "30 protected 2 a>b")},
			"0-20 protected, 20-30 unprotected why-unprotected say b+w not a, 30-60 protected",
		},
		"the witness alone reports that it is not": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b"), record(t, "w", 60, "0 unprotected 2 a>b")},
			"0-60 unprotected why-unprotected say w not a+b",
		},
		"the guest's host alone reports that it is not": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "30 unprotected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b"), record(t, "w", 60, "0 protected 2 a>b")},
			"0-30 protected, 30-60 unprotected why-unprotected say a not b+w",
		},
		"a start that fails": {
			[]Record{record(t, "a", 90, "0 stopped 2", "10 starts 2", "70 stopped 2")},
			"0-10 stopped, 10-70 down not-started, 70-90 stopped",
		},
		"a start that takes its time": {
			[]Record{record(t, "a", 90, "0 stopped 2", "10 starts 2", "11 unprotected 3 a")},
			"0-11 stopped, 11-90 unprotected why-unprotected",
		},
		"a start after which no host can run the guest": {
			[]Record{record(t, "a", 90, "0 stopped 2", "10 starts 2", "11 down 2")},
			"0-10 stopped, 10-11 down not-started, 11-90 down why-down",
		},
		"the guest's current state is unknown": {
			[]Record{record(t, "w", 90, "0 protected 2 a>b", "10 unknown 1 a>b")},
			"0-10 protected, 10-90 unknown",
		},
		"no member observed anything": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 away 30", "30 protected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b", "12 away 20", "20 protected 2 a>b")},
			"0-12 protected, 12-20 unknown, 20-60 protected",
		},
		"both hosts had no power": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 off 30", "30 away 31", "31 protected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b", "11 off 29", "31 protected 2 a>b"), record(t, "w", 60, "0 protected 2 a>b", "10 unknown 1", "31 protected 2 a>b")},
			"0-11 protected, 11-29 down hosts-off, 29-31 unknown, 31-60 protected",
		},
		"one of both had power, and its daemon did not run": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 off 30", "30 protected 3 a>b"), record(t, "b", 60, "0 protected 2 a>b", "10 away 30", "30 protected 2 a>b")},
			"0-10 protected, 10-30 unknown, 30-60 protected",
		},
		"a stopped guest stays stopped where no member runs": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "10 stopped 2", "20 away 30", "30 stopped 2", "40 protected 3 a>b")},
			"0-10 protected, 10-40 stopped, 40-60 protected",
		},
		"a former host's record ends with the deletion, and the name is used again": {
			[]Record{record(t, "a", 10, "0 protected 3 a>b", "10 stopped 2"), record(t, "c", 60, "40 protected 3 c>d")},
			"0-10 protected, 10-40 stopped, 40-60 protected",
		},
		"a new member sees a deleted guest while it catches up": {
			[]Record{record(t, "a", 10, "0 protected 3 a>b", "10 stopped 2"), record(t, "c", 60, "40 unknown 1", "41 stopped 1")},
			"0-10 protected, 10-60 stopped",
		},
		"a removed host never learns of the deletion": {
			[]Record{record(t, "a", 10, "0 unprotected 3 a", "10 stopped 2"), record(t, "b", 60, "5 unknown 1")},
			"0-10 unprotected why-unprotected, 10-60 stopped",
		},
		"a stop implies nothing about the time after the next start": {
			[]Record{record(t, "a", 10, "0 protected 3 a>b", "10 stopped 2"), record(t, "c", 60, "20 protected 3 c>d", "30 unknown 1")},
			"0-10 protected, 10-20 stopped, 20-30 protected, 30-60 unknown",
		},
		"a clock that was set forward": {
			[]Record{record(t, "a", 90, "0 protected 3 a>b", "10 away 70", "70 protected 3 a>b")},
			"0-10 protected, 10-70 unknown, 70-90 protected",
		},
		"a clock that was set back": {
			[]Record{record(t, "a", 60, "0 protected 3 a>b", "30 unprotected 3 a", "50 away 20", "20 unprotected 3 a", "25 protected 3 a>b")},
			"0-20 protected, 20-25 unprotected why-unprotected, 25-30 protected, 30-50 unprotected why-unprotected, 50-60 protected",
		},
	} {
		h := Join(c.records)
		if got := describe(h.Of("g", at(0), at(1000))); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, c.want)
		}
		slices.Reverse(c.records)
		if got := describe(Join(c.records).Of("g", at(0), at(1000))); got != c.want {
			t.Errorf("%s, in another order:\n%s", name, got)
		}
	}
}

// Members notice a change at different times. A state that only one member saw for seconds, and none before or after
// it, does not count as unprotected time.
func TestMembersNoticeAtDifferentTimes(t *testing.T) {
	second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
	observe := func(n int, state string) Entry {
		return Entry{Observation: &Observation{At: second(n), Guest: "g", State: state, Primary: "a", Visibility: Remote}}
	}
	for _, c := range []struct {
		name        string
		a, w        []Entry
		unprotected int64
		disputed    int64
	}{
		{"a moment", []Entry{observe(0, Protected)}, []Entry{observe(0, Protected), observe(100, Unprotected), observe(114, Protected)}, 0, 0},
		{"longer", []Entry{observe(0, Protected)}, []Entry{observe(0, Protected), observe(100, Unprotected), observe(115, Protected)}, 15, 15},
		{"earlier", []Entry{observe(0, Protected), observe(105, Unprotected), observe(200, Protected)}, []Entry{observe(0, Protected), observe(100, Unprotected), observe(200, Protected)}, 100, 0},
		{"later", []Entry{observe(0, Protected), observe(100, Unprotected), observe(200, Protected)}, []Entry{observe(0, Protected), observe(100, Unprotected), observe(205, Protected)}, 105, 0},
		{"for other reasons meanwhile", []Entry{observe(0, Protected)}, []Entry{observe(0, Protected), observe(100, Unprotected), observe(105, Down), observe(110, Protected)}, 0, 0},
	} {
		h := Join([]Record{{Member: "a", Until: second(300), Entries: c.a}, {Member: "w", Until: second(300), Entries: c.w}})
		if got, _ := h.In("g", "", second(0), second(300), Objective{}); got.UnprotectedSeconds+got.DownSeconds != c.unprotected || got.DisputedSeconds != c.disputed || got.ProtectedSeconds != 300-c.unprotected {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

// A member of an earlier version reports a guest as down with the same certainty when it cannot reach the guest's host.
func TestEarlierVersionsMissGuests(t *testing.T) {
	for text, want := range map[string]string{"a ran it last and does not answer": Unprotected, "a ran it last, and its process has exited": Down} {
		h := Join([]Record{
			{Member: "a", Until: at(60), Entries: []Entry{{Observation: &Observation{At: at(0), Guest: "g", State: Unprotected, Primary: "a", Visibility: Isolated}}}},
			{Member: "w", Until: at(60), Entries: []Entry{{Observation: &Observation{At: at(0), Guest: "g", State: Down, Code: health.NotRunning, Host: "a", Text: text, Primary: "a", Visibility: Remote}}}},
		})
		if all := h.Of("g", at(0), at(60)); len(all) != 1 || all[0].State != want {
			t.Errorf("%s: %s", text, describe(all))
		}
	}
}

// Whatever the members observed, the stretches have no gap and no overlap, the order of the records does not matter,
// each instant counts once, and the parts of a period add up to the whole.
func TestEachInstantCountsOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var records []Record
		for _, member := range []string{"a", "b", "w"}[:rapid.IntRange(1, 3).Draw(t, "members")] {
			r := Record{Member: member, Until: at(1000)}
			now := 0
			for range rapid.IntRange(0, 12).Draw(t, "entries") {
				now = max(0, now+rapid.IntRange(-20, 100).Draw(t, "later"))
				if rapid.IntRange(0, 4).Draw(t, "away") == 0 {
					to := max(0, now+rapid.IntRange(-50, 100).Draw(t, "back"))
					r.Entries = append(r.Entries, Entry{Away: &Away{From: at(now), To: at(to), Off: rapid.Bool().Draw(t, "off")}})
					now = to
					continue
				}
				r.Entries = append(r.Entries, Entry{Observation: &Observation{
					At: at(now), Guest: "g", State: rapid.SampledFrom([]string{Protected, Unprotected, Down, Stopped, Unknown}).Draw(t, "state"),
					Visibility: Visibility(rapid.IntRange(1, 3).Draw(t, "sight")), Primary: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "primary"),
				}})
			}
			records = append(records, r)
		}
		whole := Join(records).Of("g", at(0), at(2000))
		for i := range whole {
			if !whole[i].To.After(whole[i].From) || i > 0 && !whole[i].From.Equal(whole[i-1].To) {
				t.Fatalf("%s", describe(whole))
			}
		}
		h := Join(rapid.Permutation(records).Draw(t, "order"))
		if got := describe(h.Of("g", at(0), at(2000))); got != describe(whole) {
			t.Fatalf("in another order\n%s\nin place of\n%s", got, describe(whole))
		}
		middle := rapid.IntRange(0, 1000).Draw(t, "middle")
		total := func(c Coverage) [4]int64 {
			return [4]int64{c.ProtectedSeconds, c.UnprotectedSeconds, c.DownSeconds, c.UnknownSeconds}
		}
		one, two, all := total(sum("g", "", h.Of("g", at(0), at(middle)))), total(sum("g", "", h.Of("g", at(middle), at(2000)))), total(sum("g", "", whole))
		for i := range all {
			if one[i]+two[i] != all[i] {
				t.Fatalf("%v and %v are not %v", one, two, all)
			}
		}
	})
}
