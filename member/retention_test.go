package member

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
)

func (s loneSite) listed() []console.RestorePoint {
	list, err := s.client.RestorePoints(s.t.Context(), "g")
	if isCode(err, console.CodeNoSuchGuest) {
		return nil
	}
	s.ok(nil, err)
	return list.Points
}

// completesPlan runs g's plan. The retention that followed the previous run is then complete too.
func (s loneSite) completesPlan() {
	s.runsPlan("g")
	s.sees("the backup has ended", func(g *console.Guest) bool { return !g.Backups.Wanted })
}

func TestRetentionIsNeverShortenedSilently(t *testing.T) {
	t.Parallel()
	s := newLoneSite(t, "a")
	s.plansGuest("g", 1<<20, 1)
	ctx, c := t.Context(), s.client
	plan := func(keep int, lock int64, allowed bool) error {
		p := console.BackupPlan{Directory: s.plans, When: "every 366d", Keep: keep, LockSeconds: lock}
		return second(c.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{Reset: true, BackupPlan: p, AllowDeletion: allowed}))
	}
	s.ok(nil, plan(365, 3600, false))
	requireError(t, "no --keep", plan(0, 3600, false), console.CodeNeedsConfirmation, "365 recent")
	requireError(t, "no --lock", plan(365, 0, false), console.CodeNeedsConfirmation, "locked for 1h")
	requireError(t, "a negative lock", plan(365, -1, true), console.CodeInvalid, "3660 days")
	s.ok(nil, plan(1, 3600, false))
	s.siteAlarm(alarms.RetentionReduced, `to "1 recent`)

	accept := func(days int64, allowed bool) error {
		from := &console.SiteFrom{Directory: s.depot, QuotaBytes: 1 << 30, KeepSeconds: days * 24 * 3600}
		return second(c.SetSite(ctx, console.SetSiteRequest{Reset: true, SiteSettings: console.SiteSettings{Name: "north", From: from}, AllowDeletion: allowed}))
	}
	s.ok(nil, accept(365, false))
	requireError(t, "a new token", accept(0, false), console.CodeNeedsConfirmation, "365d")
	s.ok(c.RemoveSite(ctx, "north", console.SiteOrder{}))
	requireError(t, "after a removal", accept(0, false), console.CodeNeedsConfirmation, "365d")
	s.ok(nil, accept(0, true))
	s.siteAlarm(alarms.RetentionReduced, "site north")

	s.ok(c.PlaceHold(ctx, console.HoldRequest{Guest: "g"}))
	s.siteAlarm(alarms.RetentionHold, "guest g")
	s.ok(c.ReleaseHold(ctx, console.HoldRequest{Guest: "g"}))
	s.siteAlarm(alarms.RetentionReduced, "released the hold")

	for _, keep := range []int64{3600, 7200} {
		s.ok(c.ScheduleSnapshots(ctx, "g", console.ScheduleSnapshotsRequest{SnapshotPlan: console.SnapshotPlan{When: "every 366d", KeepSeconds: keep}}))
		s.sees("the retention covers the existing snapshot", func(g *console.Guest) bool {
			return len(g.Snapshots) > 0 && g.Snapshots[0].Expires.Sub(g.Snapshots[0].Time).Seconds() == float64(keep)
		})
	}
}

func TestChainOutlastsItsTransfer(t *testing.T) {
	t.Parallel()
	north, south := newLoneSite(t, "a"), newLoneSite(t, "c")
	north.plansGuest("g", 3<<20, 1)
	plan := console.BackupPlan{Directory: north.plans, When: "every 366d", Keep: 1, FullEvery: 1}
	north.ok(north.client.SetBackupPlan(t.Context(), "g", console.SetBackupPlanRequest{BackupPlan: plan}))
	line := north.sendsTo(south, "north", console.SiteFrom{})
	line.left.Store(2 << 20)
	north.completesPlan()
	north.copyOf("g", "the transfer has begun", func(c site.Copy) bool { return c.Sending })
	north.completesPlan()
	north.completesPlan()
	north.eventually("only the second chain is deleted", func() bool { return len(north.listed()) == 2 })
	first := north.listed()[0]
	if !slices.Equal(first.Retention, []string{retention.Sending}) {
		t.Fatalf("%+v", first)
	}
	line.left.Store(1 << 40)
	south.eventually("the first backup arrives", func() bool { all := south.listed(); return len(all) > 0 && all[0].Time.Equal(first.Time) })
	north.copyOf("g", "the transfer has ended", func(c site.Copy) bool { return !c.Sending })
	north.completesPlan()
	north.eventually("the first chain is deleted", func() bool { _, err := os.Stat(first.Directory); return err != nil })
}

func TestLocksSurviveAnotherPath(t *testing.T) {
	t.Parallel()
	s := newLoneSite(t, "a")
	s.plansGuest("g", 1<<20, 1)
	before, after := s.plans+"/before", s.plans+"/after"
	s.ok(nil, os.Mkdir(before, 0o700))
	backUp := func(dir string, lock int64) {
		p := console.BackupPlan{Directory: dir, When: "every 366d", Keep: 1, FullEvery: 1, LockSeconds: lock}
		s.ok(s.client.SetBackupPlan(t.Context(), "g", console.SetBackupPlanRequest{Reset: true, BackupPlan: p, AllowDeletion: true}))
		s.completesPlan()
	}
	backUp(before, longLock)
	backUp(before, 0)
	s.ok(nil, os.Rename(before, after))
	s.eventually("the unlocked backup is deleted, and not listed as missing", func() bool {
		backUp(after, 0)
		return !slices.ContainsFunc(s.listed(), func(p console.RestorePoint) bool { return strings.Contains(p.Directory, "/g.0002.") })
	})
	if images, _ := filepath.Glob(after + "/g.0001.*/*.index"); len(images) != 1 {
		t.Errorf("the locked backup has the images %v", images)
	}
}
