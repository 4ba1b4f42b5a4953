package backupplan

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// night is a time of the plan, which was set at noon before.
var night = time.Date(2026, 12, 24, 2, 0, 0, 0, time.UTC)

const day, year = 24 * time.Hour, 365 * 24 * time.Hour

func planned(t *testing.T) State {
	t.Helper()
	p, err := Plan{Directory: "/backup", When: "daily 02:00"}.Complete()
	if err != nil {
		t.Fatal(err)
	}
	return State{}.With(Posted{Plan: p, Since: night.Add(-14 * time.Hour)})
}

func began(s *State)  { s.Begin("b", night) }
func made(s *State)   { began(s); s.Succeed(Backup{At: night.Add(time.Minute)}) }
func failed(s *State) { began(s); s.Fail("no room", night) }

func TestDecide(t *testing.T) {
	for _, c := range []struct {
		name    string
		before  func(*State)
		after   time.Duration // the night's time
		sources string
		lost    bool
		a, b    Step
	}{
		{"not before its time", func(*State) {}, -time.Second, "b a", false, Wait, Wait},
		{"the replica's host makes it", func(*State) {}, 0, "b a", false, Wait, Begin},
		{"or the only one", func(*State) {}, 0, "a", false, Begin, Wait},
		{"or the plan's", func(s *State) { s.Plan.Host = "a" }, 0, "b a", false, Begin, Wait},
		{"and then no other", func(s *State) { s.Plan.Host = "b" }, 0, "a", false, Wait, Wait},
		{"a stopped guest", func(*State) {}, 0, "", false, Wait, Wait},
		{"once", made, time.Hour, "b a", false, Wait, Wait},
		{"and the next night", made, day, "b a", false, Wait, Begin},
		{"what was missed is made up for", made, 3*day + 9*time.Hour, "b a", false, Wait, Begin},
		{"one by hand does not stand for it", func(s *State) { s.Last = &Backup{At: night} }, time.Second, "b a", false, Wait, Begin},
		{"on request", func(s *State) { made(s); s.Requested = true }, time.Hour, "b a", false, Wait, Begin},
		{"a daemon finds its own claim, and no other takes it away", began, day, "b a", false, Wait, Interrupted},
		{"the host with the claim is lost", began, time.Minute, "a", true, Interrupted, Interrupted},
		{"also after the plan's end", func(s *State) { began(s); s.Plan = nil; s.Unplan() }, time.Minute, "a", true, Interrupted, Interrupted},
		{"a pause after a failure", failed, time.Second, "b a", false, Wait, Wait},
		{"then the other host tries", failed, RetryDelays[0], "b a", false, Begin, Wait},
		{"if there is one", failed, RetryDelays[0], "b", false, Wait, Begin},
		{"not after it was stopped", func(s *State) { failed(s); s.Begin("a", night); s.Stop() }, 12 * time.Hour, "b a", false, Wait, Wait},
		{"a clock was ahead at the last one", func(s *State) { s.Begin("b", night.Add(year)); s.Succeed(Backup{}) }, 0, "b a", false, Wait, Begin},
		{"or at the last failure", func(s *State) { began(s); s.Fail("", night.Add(year)) }, 0, "b", false, Wait, Begin},
		{"or when the plan was set", func(s *State) { s.Plan.Since = night.Add(year) }, 0, "b a", false, Wait, Begin},
		{"which makes one backup, not one after the other", func(s *State) { s.Plan.Since = night.Add(year); made(s) }, time.Hour, "b a", false, Wait, Wait},
		{"no plan", func(s *State) { s.Plan = nil }, day, "b a", false, Wait, Wait},
	} {
		s := planned(t)
		c.before(&s)
		for self, want := range map[string]Step{"a": c.a, "b": c.b} {
			f := Facts{Self: self, Now: night.Add(c.after), Sources: strings.Fields(c.sources), ClaimLost: c.lost}
			if got := s.Decide(f); got != want {
				t.Errorf("%s: %s does %d, want %d", c.name, self, got, want)
			}
			if f.Working = true; s.Decide(f) != Wait {
				t.Errorf("%s: %s does something beside the backup that it makes", c.name, self)
			}
		}
	}
}

// If every attempt fails, there are five per night, at the times shown to users.
func TestAttemptsAreBounded(t *testing.T) {
	s, nights := planned(t), map[int]int{}
	for now := night.Add(-time.Minute); now.Before(night.Add(2 * day)); now = now.Add(2 * time.Second) {
		if s.Decide(Facts{Self: "b", Now: now, Sources: []string{"b"}}) != Begin {
			continue
		}
		if reported := s.Status(now, nil); !reported.Next.Equal(now) || !reported.Wanted || reported.Failing() != (nights[24] > 1) {
			t.Errorf("at %v the status is %+v", now, reported)
		}
		s.Begin("b", now)
		s.Fail("no room", now)
		nights[now.Day()]++
	}
	if nights[24] != 5 || nights[25] != 5 || s.Failure.InRow != 10 || s.Status(night.Add(day+5*time.Hour), nil).Wanted {
		t.Errorf("attempts by night: %v; %+v", nights, s.Failure)
	}
}

func TestOverdue(t *testing.T) {
	again := func(when string) func(*State) {
		return func(s *State) {
			p := s.Plan.Plan
			p.When, p.Keep = when, 3
			*s = s.With(s.Replaced(p, night.Add(5*time.Hour)))
		}
	}
	for _, c := range []struct {
		name     string
		before   func(*State)
		deadline time.Duration // after the night's time
	}{
		{"there never was one", func(*State) {}, 6 * time.Hour},
		{"one hangs", began, 6 * time.Hour},
		{"one has failed", failed, 6 * time.Hour},
		{"one was stopped", func(s *State) { began(s); s.Stop() }, 6 * time.Hour},
		{"one was made", made, day + 6*time.Hour},
		{"by hand", func(s *State) { s.Last = &Backup{At: night.Add(time.Hour)} }, day + 6*time.Hour},
		{"by a clock that was ahead", func(s *State) { s.Last = &Backup{At: night.Add(year)} }, 6 * time.Hour},
		{"the plan is set again", again("daily 02:00"), 6 * time.Hour},
		{"with other times", again("daily 01:00"), day + 5*time.Hour},
	} {
		s := planned(t)
		c.before(&s)
		at := night.Add(c.deadline)
		if now, later := s.Status(at, nil), s.Status(at.Add(time.Second), nil); now.Overdue || !later.Overdue || !later.Deadline.Equal(at) {
			t.Errorf("%s: %+v, then %+v", c.name, now, later)
		}
	}
}

func TestRetention(t *testing.T) {
	for _, c := range []struct {
		name      string
		backups   []int // of each series; below 0: it is damaged
		keep      int
		expired   int
		continues bool
	}{
		{"none", nil, 3, 0, false},
		{"too few", []int{2}, 3, 0, true},
		{"the oldest of those that are kept needs its series", []int{3, 2}, 3, 0, true},
		{"until there are enough without it", []int{3, 3}, 3, 1, false},
		{"a new series that has nothing yet", []int{3, 0}, 1, 0, true},
		{"the newest is never deleted", []int{3}, 1, 0, false},
		{"fewer are to be kept than before", []int{3, 3, 3, 1}, 2, 2, true},
		{"a damaged one stands for nothing", []int{3, -3, 1}, 3, 0, true},
		{"and gets no more", []int{3, -1}, 1, 0, false},
		{"and goes in its turn", []int{-3, 3}, 3, 1, false},
	} {
		var all []Series
		for _, n := range c.backups {
			all = append(all, Series{Backups: max(n, -n), Damaged: n < 0})
		}
		p := Plan{Keep: c.keep, FullEvery: 3}
		if p.Expired(all) != c.expired || p.Continues(all) != c.continues {
			t.Errorf("%s: %d are deleted; the newest goes on: %v", c.name, p.Expired(all), p.Continues(all))
		}
	}
}

func TestWhatIsNoPlan(t *testing.T) {
	for want, spoil := range map[string]func(*Plan){
		"absolute": func(p *Plan) { p.Directory = "backup" }, "normalized": func(p *Plan) { p.Directory = "/a/../b" }, "keeps 1 to": func(p *Plan) { p.Keep = -1 },
		"1 to 128": func(p *Plan) { p.FullEvery = 129 }, "31 days": func(p *Plan) { p.OverdueAfterSeconds = 1 << 62 }, "schedule": func(p *Plan) { p.When = "" },
		"time zone": func(p *Plan) { p.Zone = "Berlin" },
	} {
		p := planned(t).Plan.Plan
		spoil(&p)
		if _, err := p.Complete(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", p, err, want)
		}
	}
}

// Nothing is done by a document that this version can't follow, or that an earlier guest of the name has left.
func TestRead(t *testing.T) {
	document := func(v any) docstore.Document {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return docstore.Document{Version: 1, Body: b}
	}
	p := *planned(t).Plan
	p.Created = 7
	record := document(Record{Created: 7, Last: &Backup{Host: "b"}})
	if s := Read(&raftstate.Assignment{Created: 7}, document(p), record); s.Plan == nil || s.Last == nil || !s.Next(night).Equal(night) {
		t.Errorf("%+v", s)
	}
	if s := Read(&raftstate.Assignment{Created: 9}, document(p), record); s.Status(night, nil) != nil || s.Created != 9 {
		t.Errorf("another guest: %+v", s)
	}
	p.Keep = 0
	for _, d := range []docstore.Document{document(p), document("plan"), {}} {
		if s := Read(&raftstate.Assignment{Created: 7}, d, record); s.Plan != nil {
			t.Errorf("%s is a plan", d.Body)
		}
	}
}
