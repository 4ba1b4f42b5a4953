package backupplan

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

func TestMissingBackupOfAStoppedGuest(t *testing.T) {
	now := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC) // a Tuesday
	plan, err := Plan{Directory: "/b", When: "sun 02:00"}.Complete()
	if err != nil {
		t.Fatal(err)
	}
	s := State{}.With(Posted{Plan: plan, Since: now})
	var points []restorepoint.Point
	succeed := func(dir string) {
		now = now.Add(time.Minute)
		s.Succeed(Backup{At: now, Directory: dir, Number: 1})
		points = append(points, restorepoint.Point{Capture: restorepoint.Capture{Time: now, Index: 1}, Hosts: []string{"a"}, Directory: dir, Number: 1})
	}
	expect := func(what string, step Step, last string) {
		t.Helper()
		s.unchanged = true
		s = s.WithCatalog(points, now)
		if got := s.Decide(Facts{Self: "a", Now: now, Sources: []string{"a"}}); got != step || (s.Last == nil) != (last == "") || s.Last != nil && s.Last.Directory != last {
			t.Fatalf("%s: step %v, last good %+v", what, got, s.Last)
		}
	}
	succeed("/b/g.1")
	succeed("/b/g.2")
	expect("all is well", Wait, "/b/g.2")
	points[1].MissingSince = now
	expect("the newest is missing", Begin, "/b/g.1")
	s.Begin("a", now)
	s.Fail("unmounted", now)
	now = now.Add(time.Hour)
	expect("a retry", Begin, "/b/g.1")
	points[1].MissingSince = time.Time{}
	if expect("it is back", Wait, "/b/g.2"); s.Failure != nil {
		t.Error("the failure outlasts its cause")
	}
	points[0].MissingSince, points[1].MissingSince = now, now
	expect("lost again on the same day", Wait, "")
	now = now.Add(renewInterval)
	expect("a day later", Begin, "")
	s.Begin("a", now)
	succeed("/b/g.3")
	points = nil
	expect("not listed yet", Wait, "/b/g.3")
	now = now.Add(restorepoint.MissingRetention)
	if expect("not listed any more", Begin, ""); !s.Status(now, nil).Overdue {
		t.Error("not overdue without any backup")
	}
}
