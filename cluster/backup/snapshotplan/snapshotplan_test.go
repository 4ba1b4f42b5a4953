package snapshotplan

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

const day = 24 * 3600

func TestWhichPlansAreTaken(t *testing.T) {
	for _, c := range []struct {
		when    string
		keep    int64
		refusal string
	}{
		{"daily 02:00", 24 * day, ""},
		{"every 1h", day, ""},
		{"mon-fri 08:00,12:00,16:00", 7 * day, ""},
		{"every 1h", day + 1, "more than 24"},
		{"mon-fri 08:00,12:00,16:00", 12 * day, "more than 24"},
		{"daily 02:00", 0, "specify the retention"},
		{"every 366d", 1 << 62, "specify the retention"},
		{"often", day, "write it like"},
	} {
		_, err := Plan{When: c.when, KeepSeconds: c.keep, Memory: true}.Complete()
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s for %d s: %v", c.when, c.keep, err)
		}
	}
}

func TestLimitForReflinks(t *testing.T) {
	p, err := Plan{When: "every 5m", KeepSeconds: day}.Complete()
	if err != nil || !p.KeepsMoreThan(287) || p.KeepsMoreThan(288) {
		t.Errorf("%+v: %v", p, err)
	}
	if _, err := (Plan{When: "every 1m", KeepSeconds: day}).Complete(); err == nil {
		t.Error("1440 snapshots are accepted")
	}
}

func TestOnlyAGuestWithOneHostStandsStillByPlan(t *testing.T) {
	p, a := Plan{Memory: true}, raftstate.Assignment{Mode: raftstate.Protected, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
	protected := p.TakesMemory(&a)
	a.Mode = raftstate.Solo
	bereft := p.TakesMemory(&a)
	a.Spec.Hosts = a.Spec.Hosts[:1]
	if !protected || bereft || !p.TakesMemory(&a) || (Plan{}).TakesMemory(&a) {
		t.Errorf("protected %t, without its replica %t", protected, bereft)
	}
}

func TestWhatIsMissedAndWhatIsSpared(t *testing.T) {
	now := time.Date(2026, 12, 1, 1, 0, 0, 0, time.UTC)
	a := &raftstate.Assignment{Mode: raftstate.Solo}
	s := Posted{Plan: Plan{When: "daily 02:00", KeepSeconds: day}, Since: now}.State(a, docstore.Document{})
	missed := func(when string, after time.Duration, want bool) {
		t.Helper()
		if now = now.Add(after); s.Status(a, now).Missed != want {
			t.Errorf("%s: %+v", when, s.Status(a, now))
		}
	}
	missed("at its time", time.Hour, false)
	s.Rounds.Begin("a", now)
	first := hostinfo.Snapshot{Name: Name(now), Host: "a", Planned: true, Time: now}
	if !s.Protects(first) {
		t.Error("a snapshot may expire before the cluster has learned of it")
	}
	s.Rounds.Succeed(backupplan.Backup{At: now, Host: "a", Directory: first.Name})
	missed("the next one has not begun", 31*time.Hour, true)
	a.Mode = raftstate.Stopped
	missed("stopped", 100*time.Hour, false)
	a.Mode = raftstate.Solo
	s.Rounds.Begin("b", now)
	missed("under way after a long stop", time.Hour, false)
	missed("it hangs", overdueAfter, true)
	if other := (hostinfo.Snapshot{Name: first.Name, Host: "a"}); !s.Protects(first) || s.Protects(other) {
		t.Error("the newest one is not spared, or one that people have made is")
	}
	s.Rounds.Succeed(backupplan.Backup{At: now, Host: "b", Directory: Name(now)})
	if s.Protects(first) {
		t.Error("an old one stays on the other host")
	}
	for _, want := range []bool{false, true} {
		s.Rounds.Begin("b", now)
		s.Rounds.Fail("no room", now)
		missed("after a failure", time.Second, want)
	}
}
