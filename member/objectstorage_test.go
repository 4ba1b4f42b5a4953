package member

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/s3"
)

// A plan's locked backup outlasts its cluster, and whatever the cluster's credentials can do to the bucket.
func TestANewClusterRestoresFromALockedBucket(t *testing.T) {
	const target = "s3:vault/pollux"
	server, ctx := s3.Start(t), t.Context()
	key := savedKey()
	cluster := func() loneSite {
		s, plain := loneSite{machine: newMachine(t, "a")}, server.Store
		plain.Bucket = "plain"
		s.cfg.S3 = config.Buckets{"vault": server.Store, "plain": plain}
		s.ok(Init(s.cfg))
		s.start()
		s.catchesUp()
		s.encrypts(key)
		return s
	}
	old, guest, disk := cluster(), spec(), make([]byte, 4<<20)
	rand.Read(disk)
	guest.Hosts, guest.Disks[0].SizeBytes = []string{"a"}, uint64(len(disk))
	old.make("g", guest, runsOn("a"))
	old.halts("g")
	plan := func(dir string, lock int64) error {
		return second(old.client.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: dir, When: "every 366d", Keep: 1, LockSeconds: lock}}))
	}
	requireError(t, "an unknown bucket", plan("s3:other", 0), console.CodeRefused, "[s3.other]")
	requireError(t, "no Object Lock", plan("s3:plain", 3600), console.CodeRefused, "Object Lock")
	backUp := func() {
		rand.Read(disk[:100])
		old.ok(nil, os.WriteFile(filepath.Join(old.cfg.GuestDir("g"), "disk0.raw"), disk, 0o600))
		old.completesPlan()
	}
	old.ok(nil, plan(target, 0))
	backUp()
	backUp()
	old.keepsBackups(2)
	old.ok(nil, plan(target, 3600))
	backUp()
	old.keepsBackups(2, 3)
	old.points(restorepoint.Good, restorepoint.Good)
	old.losesPower()
	server.Wipe(t)

	s := cluster()
	if stored, err := s.client.StoredGuests(ctx, target); err != nil || len(stored.Guests) != 1 {
		t.Fatalf("%+v, %v", stored, err)
	}
	s.ok(s.client.ScanBackups(ctx, "g", console.ScanRequest{Directory: target}))
	s.points(restorepoint.Good, restorepoint.Good)
	s.does(s.client.Restore(ctx, "g", console.RestoreRequest{Directory: target}))
	if got, err := os.ReadFile(filepath.Join(s.cfg.GuestDir("g"), "disk0.raw")); err != nil || !bytes.Equal(got, disk) {
		t.Errorf("the guest has another disk: %v", err)
	}
}

// North backs up to a bucket and sends from there. South reuses those backups, and locks its copies in a bucket.
func TestSiteCopiesInABucket(t *testing.T) {
	const size = 20 << 20 // two parts of an upload
	server, ctx, key := s3.Start(t), t.Context(), savedKey()
	plain := server.Store
	plain.Bucket, plain.QuotaMiB = "plain", 24
	buckets := func(c *config.Config) { c.S3 = config.Buckets{"vault": server.Store, "plain": plain} }
	north, south := newLoneSite(t, "a", buckets), newLoneSite(t, "c", buckets)
	north.encrypts(key)
	south.encrypts(key)
	disk := north.plansGuest("g", size, 0)
	north.halts("g")
	requireError(t, "raw files", second(north.client.Backup(ctx, "g", console.BackupRequest{Directory: "s3:plain", DryRun: true})), console.CodeRefused, "no sparse files")
	set, err := north.client.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: "s3:plain/north", When: "every 366d"}})
	if err != nil || set.Cost == nil || deref(set.Cost.FreeBytes) != 24<<20 {
		t.Fatalf("%+v, %v", set, err)
	}
	backUp := func(changed int) {
		rand.Read(disk[:changed])
		north.ok(nil, os.WriteFile(filepath.Join(north.cfg.GuestDir("g"), "disk0.raw"), disk, 0o600))
		north.completesPlan()
	}
	backUp(0)
	if g := north.sees("the space is known", func(g *console.Guest) bool { return g.Backups.Space != nil }); g.Backups.Space.Low {
		t.Errorf("%+v", g.Backups.Space)
	}

	from := console.SiteFrom{Directory: "s3:plain/sites", QuotaBytes: 1 << 30, LockSeconds: 3600, ReuseBackups: "s3:plain/north"}
	requireError(t, "no Object Lock", second(south.client.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "north", From: &from}})), console.CodeRefused, "Object Lock")
	south.depot = "s3:vault/sites"
	line := north.sendsTo(south, "north", from)
	south.points(restorepoint.Good)
	if sent := line.passed.Load(); sent > size/4 {
		t.Errorf("%d bytes were sent although the backups could be reused", sent)
	}
	backUp(2 << 20)
	north.siteAlarm(alarms.BackupSpace, "s3:plain/north")
	south.points(restorepoint.Good, restorepoint.Good)
	if left, err := filepath.Glob(south.cfg.StateDir + "/site-incoming/north/g/incoming/*"); err != nil || len(left) > 0 {
		t.Errorf("still staged: %v, %v", left, err)
	}

	north.losesPower()
	server.Wipe(t)
	south.ok(south.client.TakeOverSite(ctx, "north", console.SiteTakeoverRequest{Confirm: "north"}))
	south.eventually("the guest has the disk that was sent", func() bool {
		got, _ := os.ReadFile(filepath.Join(south.cfg.GuestDir("g"), "disk0.raw"))
		return bytes.Equal(got, disk)
	})
}
