package retention

import (
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

var noon = time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)

// chains has an old chain of two backups and a new one, all an hour old.
func chains() *Gate {
	g := &Gate{Now: noon.Add(time.Hour), CurrentLock: func(restorepoint.Point) int64 { return 0 }}
	for i, dir := range []string{"old", "old", "new"} {
		g.Points = append(g.Points, restorepoint.Point{Kind: restorepoint.Backup, Directory: dir, Number: i%2 + 1, AgeFrom: noon, Verified: noon, Status: restorepoint.Good})
	}
	return g
}

func TestGate(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Gate, *Deletion)
		want   string
	}{
		"nothing keeps it":       {func(*Gate, *Deletion) {}, ""},
		"hold":                   {func(g *Gate, d *Deletion) { g.Hold, d.Explicit = &Hold{}, true }, Held},
		"parent of a locked one": {func(g *Gate, d *Deletion) { g.Points[1].LockSeconds, d.Explicit = 3601, true }, Locked},
		"child of a locked one":  {func(g *Gate, d *Deletion) { g.Points[0].LockSeconds, d.After = 3601, 1 }, ""},
		"lock has ended":         {func(g *Gate, _ *Deletion) { g.Points[1].LockSeconds = 3600 }, ""},
		"dated in the future":    {func(g *Gate, _ *Deletion) { g.Points[1].LockSeconds, g.Points[1].Time = 60, noon.AddDate(19, 0, 0) }, ""},
		"locked, age unknown":    {func(g *Gate, _ *Deletion) { g.Points[1].LockSeconds, g.Points[1].AgeFrom = 1, time.Time{} }, Locked},
		"locked and missing":     {func(g *Gate, _ *Deletion) { g.Points[1].LockSeconds, g.Points[1].MissingSince = day, noon }, Locked},
		"unlisted":               {func(_ *Gate, d *Deletion) { d.Points++ }, ""},
		"unlisted beside a lock": {func(g *Gate, d *Deletion) { d.Points, g.Points[2].LockSeconds = 3, day }, Locked},
		"being sent":             {func(g *Gate, _ *Deletion) { g.Sending = []Sent{{Directory: "old"}} }, Sending},
		"being restored":         {func(g *Gate, _ *Deletion) { g.InUse = []string{"old"} }, InUse},
		"clock has jumped":       {func(_ *Gate, d *Deletion) { d.MinAge = 2 * time.Hour }, TooYoung},
		"successor unverified":   {func(g *Gate, _ *Deletion) { g.Points[2].Verified = time.Time{} }, LastVerified},
		"successor damaged":      {func(g *Gate, _ *Deletion) { g.Points[2].Damage = "rot" }, LastVerified},
		"successor unreachable":  {func(g *Gate, _ *Deletion) { g.Points[2].Status = restorepoint.Unavailable }, LastVerified},
		"only a snapshot left":   {func(g *Gate, _ *Deletion) { g.Points[2].Kind = restorepoint.Snapshot }, LastVerified},
		"last one, on request":   {func(g *Gate, d *Deletion) { g.Points, d.Explicit = g.Points[:2], true }, ""},
	} {
		g, d, got := chains(), Deletion{Directory: "old", Points: 2}, &Veto{}
		c.change(g, &d)
		if errors.As(g.Check(d), &got); got.Reason != c.want {
			t.Errorf("%s: %q, want %q", name, got.Reason, c.want)
		}
	}
}

func TestLockOnlyGrows(t *testing.T) {
	g := chains()
	p := g.Lock(g.Lock(g.Points[0], 30*day), day)
	p.ID, p.Hosts = "x", []string{"a"}

	// Its storage is away while the system clock jumps by a year.
	scan := restorepoint.Scan{Host: "a", Directory: "old", Adopt: func(restorepoint.Point) bool { return true }}
	listed := restorepoint.Expire(scan.Apply([]restorepoint.Point{p}, noon), func(string) bool { return true }, noon.AddDate(1, 0, 0))
	scan.Found = []restorepoint.Point{{ID: "x", Directory: "old", Number: 1}}
	if p = scan.Apply(listed, noon)[0]; p.LockSeconds != 30*day {
		t.Errorf("locked for %d s", p.LockSeconds)
	}
	if g.Now = noon.AddDate(0, 0, 30); g.Lock(p, 30*day).LockSeconds != 0 {
		t.Error("the lock does not end")
	}
}

func TestShareLocks(t *testing.T) {
	g := chains()
	for i := range g.Points {
		g.Points[i].Time = noon // the first and the last are now the same backup
	}
	g.Points[0].LockSeconds, g.Points[2].LockSeconds, g.Points[2].AgeFrom = day, 60, g.Now
	ShareLocks(g.Points)
	for i, want := range []time.Duration{23 * time.Hour, 0, 23 * time.Hour} {
		if left := max(0, g.lockLeft(g.Points[i])); left != want {
			t.Errorf("point %d is locked for %v, want %v", i, left, want)
		}
	}
}
