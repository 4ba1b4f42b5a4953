package backupplan

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// archive is a directory that a plan fills and prunes.
type archive struct {
	Posted
	chains []Chain
	made   []restorepoint.Point
	folder string
}

func newArchive(zone string, keep, fullEvery int, c Calendar) *archive {
	return &archive{Posted: Posted{Plan: Plan{Directory: "/b", Zone: zone, Keep: keep, FullEvery: fullEvery, Calendar: c}}}
}

func (a *archive) backUp(at time.Time) {
	if n := len(a.chains); n == 0 || !a.Continues([]Series{a.chains[n-1].Series}) {
		a.chains, a.folder = append(a.chains, Chain{}), fmt.Sprintf("/b/g.%04d.%s%s", len(a.made), at.Format(time.DateOnly), a.FolderSuffix())
	}
	c := &a.chains[len(a.chains)-1]
	c.Backups++
	p := restorepoint.Point{ID: fmt.Sprint(len(a.made)), Kind: restorepoint.Backup, Hosts: []string{"a"}, Directory: a.folder, Number: c.Backups}
	p.Time = at.UTC()
	c.Points, a.made = append(c.Points, p), append(a.made, p)
	for i, v := range a.Retain(a.chains) {
		if c := &a.chains[i]; !v.All {
			c.Points, c.Backups = c.Points[:v.Through], v.Through
		}
	}
	a.chains = slices.DeleteFunc(a.chains, func(c Chain) bool { return c.Backups == 0 })
}

func (a *archive) nightly(from string, days int) {
	at, _ := time.Parse(time.DateOnly, from)
	for day := range days {
		a.backUp(at.AddDate(0, 0, day))
	}
}

func (a *archive) points() (all []restorepoint.Point) {
	for _, c := range a.chains {
		all = append(all, c.Points...)
	}
	return a.Explain("here", all)
}

func (a *archive) keeps(t *testing.T, reason, want string) {
	t.Helper()
	var days []string
	for _, p := range a.points() {
		if slices.Contains(p.Retention, reason) {
			days = append(days, p.Time.Format(time.DateOnly))
		}
	}
	if got := strings.Join(days, " "); got != want {
		t.Errorf("%s: %s, want %s", reason, got, want)
	}
}

// periodName is independent of Rule.period.
func periodName(rule string, t time.Time) string {
	if rule == "weekly" {
		return time.Date(t.Year(), t.Month(), t.Day()-(int(t.Weekday())+6)%7, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	}
	return t.Format(map[string]string{"hourly": "2006-01-02 15 -0700", "daily": time.DateOnly, "monthly": "2006-01", "yearly": "2006"}[rule])
}

// What remains after pruning at every backup is compared with the history of all backups.
func TestRetentionOverYears(t *testing.T) {
	zones := []string{"UTC", "Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Asia/Kathmandu", "Pacific/Apia", "America/St_Johns"}
	schedules := []string{"daily 02:30", "daily 00:00,23:59", "mon-fri 12:00,22:00", "sun 03:30", "every 30m", "every 7h"}
	for seed := range 42 {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		a := newArchive(zones[seed%len(zones)], 1+r.IntN(10), 1+r.IntN(12), Calendar{r.IntN(25), r.IntN(8), r.IntN(6), r.IntN(13), r.IntN(6)})
		times, err := schedule.Parse(schedules[seed%len(schedules)], a.Zone)
		if err != nil {
			t.Fatal(err)
		}
		now, wrong := time.Date(2011, 12, 1, 0, 0, 0, 0, time.UTC), map[string]bool{}
		for step := range 500 {
			if now = times.Next(now); r.IntN(40) == 0 { // an outage, perhaps until just before the clocks change
				now = now.AddDate(0, 0, r.IntN(150))
				if _, change := now.ZoneBounds(); r.IntN(2) == 0 && change.After(now) && change.Year() <= now.Year()+1 && change.Sub(now) > 3*time.Hour {
					now = change.Add(-3 * time.Hour)
				}
			}
			if seed%5 < 2 && r.IntN(300) == 0 {
				wrong[fmt.Sprint(step)] = true
				a.backUp(now.AddDate([]int{-40, 40}[r.IntN(2)], 0, 0))
			} else {
				a.backUp(now)
			}
			if step%19 != 0 {
				continue
			}
			if err := a.audit(times, wrong); err != nil {
				t.Fatalf("seed %d, backup %d, %+v: %v", seed, step, a.Plan, err)
			}
		}
	}
}

func (a *archive) audit(times schedule.Schedule, wrong map[string]bool) error {
	left := a.points()
	for i := 1; i <= min(a.Keep, len(a.made)); i++ {
		if left[len(left)-i].ID != a.made[len(a.made)-i].ID {
			return fmt.Errorf("the recent backup %d is gone", i)
		}
	}
	counts := map[string]int{}
	for _, p := range left {
		for _, reason := range p.Retention {
			counts[reason]++
		}
	}
	if counts[Expired] > 0 && len(wrong) == 0 || counts[Recent] >= a.Keep+a.FullEvery {
		return fmt.Errorf("too much is left: %v", counts)
	}
	for _, rule := range a.Rules() {
		if counts[rule.Name] > *rule.Count+len(wrong) {
			return fmt.Errorf("too much is left: %v", counts)
		}
		has, wanted := map[string]bool{}, map[string]bool{}
		for _, p := range left {
			has[periodName(rule.Name, times.In(p.Time))] = true
		}
		for _, p := range slices.Backward(a.made) { // a wrong date costs at most one period
			period := periodName(rule.Name, times.In(p.Time))
			if wanted[period] = true; len(wanted) > *rule.Count {
				break
			}
			if !has[period] && !wrong[p.ID] {
				return fmt.Errorf("no %s backup of %s", rule.Name, period)
			}
		}
	}
	return nil
}

func TestLongRetentionKeepsOnlyFullBackups(t *testing.T) {
	a := newArchive("UTC", 1, 7, Calendar{KeepWeekly: 3, KeepYearly: 3})
	a.nightly("2024-01-03", 1100) // full backups on Wednesdays; 2026 has 53 weeks
	a.keeps(t, "yearly", "2025-01-01 2026-01-07 2027-01-06")
	a.keeps(t, "weekly", "2026-12-23 2026-12-30 2027-01-06")
	a.keeps(t, Parent, "")
	a = newArchive("UTC", 1, 10, Calendar{KeepWeekly: 2})
	a.nightly("2026-01-03", 11) // the week of the 5th has no full backup
	a.keeps(t, "weekly", "2026-01-05 2026-01-13")
	a.keeps(t, Parent, "2026-01-03 2026-01-04")
}

func TestRetentionWithGapsAndWrongClocks(t *testing.T) {
	a := newArchive("UTC", 1, 1, Calendar{KeepDaily: 3})
	a.nightly("2026-01-29", 3)
	a.nightly("2026-06-01", 1)
	a.keeps(t, "daily", "2026-01-30 2026-01-31 2026-06-01")
	a.nightly("1970-01-01", 2)
	a.keeps(t, "daily", "2026-01-30 2026-01-31 2026-06-01 1970-01-01 1970-01-02")
	a.nightly("2036-01-01", 1)
	a.nightly("2026-06-05", 4)
	a.keeps(t, "daily", "2026-06-06 2026-06-07 2026-06-08")
}

func TestDamagedBackupsNeitherCountNorGoEarly(t *testing.T) {
	a := newArchive("UTC", 2, 1, Calendar{KeepYearly: 1})
	a.nightly("2026-01-01", 3)
	a.chains[0].Damaged, a.chains[0].Points[0].Damage = true, "checksum"
	a.chains[1].Damaged, a.chains[1].Points[0].Damage, a.chains[1].Points[0].Time = true, "header", time.Time{}
	a.nightly("2026-01-04", 9)
	a.keeps(t, "yearly", "2026-01-01 2026-01-03")
	a.keeps(t, Undated, "0001-01-01")
}

func TestExpiringPredictsPruning(t *testing.T) {
	a := newArchive("UTC", 1, 1, Calendar{KeepDaily: 5})
	a.Policy = "gold"
	a.nightly("2026-01-01", 9)
	for name, c := range map[string]struct {
		change func(*Posted, []restorepoint.Point)
		want   int
	}{
		"shorter":           {func(*Posted, []restorepoint.Point) {}, 3},
		"another policy":    {func(p *Posted, _ []restorepoint.Point) { p.Policy = "tin" }, 0},
		"an own plan":       {func(p *Posted, _ []restorepoint.Point) { p.Policy = "" }, 0},
		"adopted":           {func(p *Posted, _ []restorepoint.Point) { p.Policy, p.Adopted = "tin", true }, 3},
		"another directory": {func(p *Posted, _ []restorepoint.Point) { p.Directory = path.Dir(p.Directory) }, 0},
		"a renamed folder":  {func(_ *Posted, all []restorepoint.Point) { all[0].Directory += ".audit" }, 2},
		"a locked chain":    {func(_ *Posted, all []restorepoint.Point) { all[4].MissingKey = "1" }, 2},
		"another cluster":   {func(_ *Posted, all []restorepoint.Point) { all[4].Cluster = "lost" }, 2},
		"a recreated guest": {func(p *Posted, all []restorepoint.Point) { p.Created, all[4].Cluster = 7, "here" }, 2},
		"unshared storage":  {func(_ *Posted, all []restorepoint.Point) { all[0].Hosts = []string{"b"} }, 2},
	} {
		next, points := a.Posted, a.points()
		next.KeepDaily = 2
		c.change(&next, points)
		if lost := Expiring(&a.Posted, &next, "here", points); len(lost) != c.want {
			t.Errorf("%s: %d expire, want %d", name, len(lost), c.want)
		}
	}
}

func TestPolicyPrecedence(t *testing.T) {
	var all []PostedPolicy
	for i, p := range []Policy{{Name: "all", ExceptTag: "scratch", Priority: 9}, {Name: "web", Tag: "web"}, {Name: "db", Tag: "db"}, {Name: "vital", Tag: "icu", Priority: 1}} {
		all = append(all, PostedPolicy{Policy: p, Version: uint64(i + 1)})
	}
	SortPolicies(all)
	for tags, want := range map[string]string{"": "all", "web": "web", "web db": "db", "db icu": "vital", "scratch db": "db", "scratch": ""} {
		s := State{Plan: &Posted{Policy: "web", Adopted: true}}
		got := s.Under(all, strings.Fields(tags), time.Time{})
		if (got == nil) != (want == "") || got != nil && (got.Policy != want || got.Adopted != (want == "web")) {
			t.Errorf("%q: %+v, want %q", tags, got, want)
		}
		if own := (State{Plan: &Posted{}}); own.Under(all, strings.Fields(tags), time.Time{}) != own.Plan {
			t.Errorf("%q: a policy replaces the guest's own plan", tags)
		}
	}
}

func TestInvalidPolicies(t *testing.T) {
	for want, spoil := range map[string]func(*Policy){
		"policy name": func(p *Policy) { p.Name = "../x" }, "same tag": func(p *Policy) { p.ExceptTag = "db" }, "a b": func(p *Policy) { p.Tag = "a b" },
		"priority": func(p *Policy) { p.Priority = -1 }, "pinned": func(p *Policy) { p.Plan.Host = "a" },
		"1000 years": func(p *Policy) { p.Plan.KeepYearly = -1 }, "1000 hours": func(p *Policy) { p.Plan.KeepHourly = 1001 },
	} {
		p := Policy{Name: "gold", Tag: "db", Plan: Plan{Directory: "/b", When: "every 1h"}}
		spoil(&p)
		if _, err := p.Complete(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
