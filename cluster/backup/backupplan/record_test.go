package backupplan

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

func TestUnmountedDirectory(t *testing.T) {
	var r Record
	r.SetMount("a", "/srv/nas")
	for mount, fails := range map[string]bool{"/srv/nas": false, "/srv/nas/new": false, "/srv/na": false, "/srv": true, "/": true} {
		if err := r.CheckMount("a", mount); (err != nil) != fails || r.CheckMount("b", mount) != nil {
			t.Errorf("on %s: %v", mount, err)
		}
	}
}

// A stopped guest gets one scheduled backup. Damage starts another, but not again and again.
func TestStoppedGuestAndDamage(t *testing.T) {
	began := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	now := began.AddDate(0, 0, 9)
	plan, err := Plan{Directory: "/b", When: "daily 02:00"}.Complete()
	if err != nil {
		t.Fatal(err)
	}
	encode := func(v any) docstore.Document {
		body, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return docstore.Document{Version: 1, Body: body}
	}
	a := &raftstate.Assignment{Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Term: 5, CurrentDisk: raftstate.DiskCopy{Host: "a"}}
	var s State
	expect := func(what string, want Step) {
		t.Helper()
		s = Read(a, encode(Posted{Plan: plan, Since: began}), encode(s.Record))
		if got := s.Decide(Facts{Self: "a", Now: now, Sources: Sources(a)}); got != want {
			t.Errorf("%s: step %v", what, got)
		}
	}
	expect("stopped", Begin)
	last := Backup{At: began, Directory: "/b/g.0001", Number: 1, Stopped: true, Term: 5}
	s.Succeed(last)
	if expect("backed up since", Wait); s.Status(now, nil).Overdue {
		t.Error("overdue, though nothing has changed")
	}
	s.Renew(now, true)
	expect("damaged", Begin)
	s.Begin("a", now)
	s.Succeed(last)
	s.Renew(now, true)
	expect("damaged again", Wait)
	now = now.Add(3 * time.Hour)
	expect("at the next scheduled time", Begin)
}
