package site

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
)

var noon = time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)

func TestWhenAStandbyIsUpdated(t *testing.T) {
	has := Standby{ID: "1", Time: noon, Index: 7}
	for name, c := range map[string]struct {
		need    Need
		standby Standby
		elapsed time.Duration
		due     bool
	}{
		"the first copy":              {Need{Stopped: true, Unchanged: true}, Standby{}, 0, true},
		"a third of the RPO":          {Need{RPO: 15 * time.Second}, has, 5 * time.Second, true},
		"earlier":                     {Need{RPO: 15 * time.Second}, has, 4 * time.Second, false},
		"a later backup":              {Need{Backup: noon.Add(time.Second)}, has, 0, true},
		"an earlier backup":           {Need{Backup: noon}, has, time.Hour, false},
		"stopped since":               {Need{Stopped: true}, has, 0, true},
		"stopped and sent":            {Need{RPO: MinRPO, Stopped: true, Unchanged: true}, has, time.Hour, false},
		"a move has begun since then": {Need{Stopped: true, Unchanged: true, Index: 8}, has, 0, true},
	} {
		if got := c.need.Due(c.standby, c.elapsed); got != c.due {
			t.Errorf("%s: due is %t", name, got)
		}
	}
}

func TestWhichGuestsASiteMayRun(t *testing.T) {
	later := noon.Add(time.Hour)
	for name, c := range map[string]struct {
		claim    Claim
		returned time.Time
		covers   bool
	}{
		"no site failover":      {Claim{}, time.Time{}, false},
		"one of version 0.5.0":  {Claim{TakenOver: true}, time.Time{}, true},
		"the guest is back":     {Claim{TakenOver: true, TakenOverAt: noon}, noon, false},
		"and has left again":    {Claim{TakenOver: true, TakenOverAt: later}, noon, true},
		"only others are back":  {Claim{Holds: map[string]time.Time{"g": noon}}, time.Time{}, true},
		"only others are there": {Claim{Holds: map[string]time.Time{"other": noon}}, time.Time{}, false},
	} {
		if got := c.claim.Covers("g", Record{Returned: c.returned}); got != c.covers {
			t.Errorf("%s: covers is %t", name, got)
		}
	}
}

func TestAMoveStopsDependentsFirst(t *testing.T) {
	if got := StopNext(map[string][]string{"web": {"app"}, "app": {"db"}, "db": nil, "lab": nil}); !slices.Equal(slices.Sorted(slices.Values(got)), []string{"lab", "web"}) {
		t.Error(got)
	}
	if got := StopNext(map[string][]string{"a": {"b"}, "b": {"a"}}); len(got) != 2 {
		t.Errorf("in a cycle: %v", got)
	}
}

func TestTheCopyOfAStoppedGuestIsCurrent(t *testing.T) {
	s := Site{Settings: Settings{MaxAgeSeconds: 3600}, Secret: "x", Since: noon.AddDate(0, 0, -9)}
	guests := map[string]Guest{"g": {Record: Record{Time: noon.AddDate(0, 0, -8)}}}
	for confirmed, current := range map[time.Time]bool{noon.Add(-time.Minute): true, noon.Add(-2 * time.Hour): false} {
		if c := s.Status(guests, Report{Confirmed: map[string]time.Time{"g": confirmed}}, noon).Copies[0]; c.Current != current || c.Overdue == current {
			t.Errorf("confirmed at %v: %+v", confirmed, c)
		}
	}
}

func TestScheduledSiteTests(t *testing.T) {
	s := Site{Settings: Settings{From: &From{Tests: &TestPlan{Schedule: "daily 13:00"}}}, TestsSince: noon}
	ended := func(began time.Duration, state drill.State) *Test {
		return &Test{Began: noon.Add(began), Ended: noon.Add(began + time.Minute), State: state, Reason: "why"}
	}
	for name, c := range map[string]struct {
		last      *Test
		now, next time.Duration
		problem   string
	}{
		"the first one":         {nil, 0, time.Hour, ""},
		"it has not run":        {nil, 3 * time.Hour, time.Hour, "none has run"},
		"it has passed":         {ended(time.Hour, drill.Passed), 3 * time.Hour, 25 * time.Hour, ""},
		"it has failed":         {ended(time.Hour, drill.Failed), 3 * time.Hour, 25 * time.Hour, "failed: why"},
		"one from before":       {ended(-time.Hour, drill.Failed), 0, time.Hour, ""},
		"by a clock that erred": {ended(900*time.Hour, drill.Passed), 0, 0, ""},
	} {
		now := noon.Add(c.now)
		if next, problem := s.NextTest(c.last, now), s.TestProblem(c.last, now); next.Sub(noon) != c.next || !strings.Contains(problem, c.problem) || c.problem == "" && problem != "" {
			t.Errorf("%s: %v, %q", name, next, problem)
		}
	}
	state, why := Verdict([]TestedGuest{{Guest: "a", State: drill.Aborted}, {Guest: "b", State: drill.Failed, Reason: "x"}, {Guest: "c", State: drill.Failed}})
	if state != drill.Failed || why != "b: x (and 1 more guest)" {
		t.Errorf("%s: %s", state, why)
	}
}
