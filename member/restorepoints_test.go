package member

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
)

// points waits until the restore points of g, without undo points, have these statuses. Good ones must be verified.
func (m *machine) points(want ...restorepoint.Status) (points []console.RestorePoint) {
	m.t.Helper()
	m.eventually(fmt.Sprint("the restore points are ", want), func() bool {
		list, err := m.client.RestorePoints(m.t.Context(), "g")
		if err != nil {
			return false
		}
		points = slices.DeleteFunc(list.Points, func(p console.RestorePoint) bool { return p.Kind == restorepoint.Undo })
		return slices.EqualFunc(points, want, func(p console.RestorePoint, s restorepoint.Status) bool {
			return p.Status == s && (s != restorepoint.Good || !p.Verified.IsZero())
		})
	})
	return points
}

// Retention reads back what remains. Damage keeps the old series, raises an alarm and starts a full backup.
func TestRetentionKeepsTheLastGoodSeries(t *testing.T) {
	t.Parallel()
	const good, damaged = restorepoint.Good, restorepoint.Damaged
	p := newPlanned(t)
	plan := *p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }).Plan
	plan.Check, plan.FullEvery = false, 1
	p.ok(p.set(plan))
	p.run()
	p.made("0001", 1)
	p.run()
	rots := p.made("0002", 1)
	oldest := p.w.points(good, good)[0]
	backupstoretest.Damage(t, rots.Directory, "g-disk0", 1)
	plan.Keep = 3
	p.ok(p.set(plan))
	p.run()
	p.made("0003", 1)
	p.run() // the oldest would be deleted now
	p.made("0005", 1)
	p.w.points(good, good, good)
	if log, err := os.ReadFile(p.b.cfg.EventLog()); err != nil || strings.Index(string(log), `"outcome":"deleting"`) < strings.Index(string(log), "/g.0005.") {
		t.Errorf("%s was deleted before its replacement was made, %v", oldest.Label(), err)
	}

	// A restore that runs into damage reports it, and the next one does not fall back by itself.
	p.ok(p.w.client.RemoveBackupPlan(t.Context(), "g", console.BackupOrder{}))
	points := p.w.points(good, good, good)
	backupstoretest.Damage(t, points[2].Directory, "g-disk0", 1)
	request := console.RestoreRequest{Directory: p.dir, As: "x"}
	begun, err := p.w.client.Restore(t.Context(), "g", request)
	if err != nil || begun.Point != points[2].ID || !strings.Contains(p.w.ends(begun.ID), "damaged") {
		t.Fatalf("%+v, %v", begun, err)
	}
	p.w.points(good, good, damaged)
	p.w.siteAlarm(alarms.RestorePointDamaged, points[2].ID)
	p.made("0004", 1) // is the last good one again
	requireError(t, "a damaged newest backup", second(p.w.client.Restore(t.Context(), "g", request)), console.CodeRefused, "next older one is backup "+points[1].ID)

	request.Salvage = true
	if begun, err = p.w.client.Restore(t.Context(), "g", request); err != nil || begun.Point != points[2].ID || p.w.ends(begun.ID) != "" {
		t.Fatalf("salvage: %+v, %v", begun, err)
	}
	jobs, err := p.w.client.DiskJobs(t.Context())
	if !slices.ContainsFunc(jobs, func(j console.DiskJob) bool {
		lost := j.LostRanges()
		return len(lost) == 1 && lost[0].Disk == "disk0" && lost[0].Offset == 0
	}) {
		t.Errorf("no job lists the lost block: %+v, %v", jobs, err)
	}
}

func TestVanishedBackupsOfAStoppedGuest(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	p.w.halts("g")
	for _, m := range []*machine{p.a, p.b} {
		p.ok(nil, os.WriteFile(filepath.Join(m.cfg.GuestDir("g"), "disk0.raw"), make([]byte, spec().Disks[0].SizeBytes), 0o600))
	}
	rename := func(from, to string) {
		p.ok(nil, os.Rename(from, to))
		p.ok(p.w.client.ScanBackups(t.Context(), "g", console.ScanRequest{Directory: p.dir}))
	}
	p.run()
	first := p.made("0001", 1).Directory + "/g-disk0.1.index"
	rename(first, first+".locked")
	replacement := p.made("0002", 1).Directory
	p.w.siteAlarm(alarms.RestorePointMissing, "/g.0001.")

	rename(replacement, p.dir+"/hidden")
	p.sees("none is left, and no further one starts today", func(b *console.Backups) bool { return b.Last == nil && !b.Wanted })
	rename(first+".locked", first)
	p.made("0001", 1)
	rename(p.dir+"/hidden", replacement)
	p.made("0002", 1)
	p.w.eventually("the alarm clears", func() bool {
		all, err := p.w.client.Alarms(t.Context())
		return err == nil && !strings.Contains(fmt.Sprint(all), alarms.RestorePointMissing)
	})
}

// The directory takes no verification results, so only the catalog knows of the damage.
func TestNoBackupBuildsOnListedDamage(t *testing.T) {
	t.Parallel()
	a, ctx, s := newLoneSite(t, "a"), t.Context(), spec()
	s.Hosts = []string{"a"}
	a.make("g", s, runsOn("a"))
	backUp := func(dir string) {
		a.eventually("a backup begins", func() bool {
			return second(a.client.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true})) == nil
		})
	}
	backUp(a.plans)
	a.points(restorepoint.Good)
	a.ok(nil, os.CopyFS(a.depot, os.DirFS(a.plans)))
	backupstoretest.Damage(t, a.depot, "g-disk0", 1)
	a.ok(nil, os.RemoveAll(a.depot+"/.pollux-verified"))
	a.ok(nil, os.WriteFile(a.depot+"/.pollux-verified", nil, 0o600))
	a.ok(a.client.ScanBackups(ctx, "g", console.ScanRequest{Directory: a.depot}))
	a.siteAlarm(alarms.RestorePointDamaged, a.depot)
	backUp(a.depot)
	a.eventually("a full backup follows", func() bool {
		list, err := a.client.RestorePoints(ctx, "g")
		return err == nil && len(list.Points) == 3 && list.Points[2].Parent == "" && list.Points[2].Status == restorepoint.Good
	})
}

// Restore points stay usable when hosts change, are listed while their host is down, and belong to one guest.
func TestRestorePointsFollowTheGuest(t *testing.T) {
	t.Parallel()
	const good = restorepoint.Good
	a, b, w, c := quartet(t)
	ctx, api, p := t.Context(), w.client, &planned{T: t}
	dir, err := os.MkdirTemp("/var/tmp", "pollux-points") // where hosts let people write
	p.ok(nil, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := spec()
	s.Disks[0].SizeBytes, s.Cmdline = 1<<20, "with an agent"
	w.make("g", s, protectedBy("a", "b"))
	p.ok(api.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true, Host: "a"}))
	w.sees("the backup is done", func(g *console.Guest) bool { return g.Backups != nil && g.Backups.Last != nil })
	w.does(api.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "s", NoFreeze: true}))
	points := w.points(good, good)
	if state, err := api.Agent(ctx, "g", console.AgentRequest{Command: "freeze-status"}); err != nil || string(state.Answer) != `"thawed"` || points[0].GuestState != hostinfo.WasFrozen {
		t.Errorf("the backup %+v has left the file systems %v, %v", points[0], state, err)
	}
	w.givesHosts("a", "c")
	w.sees("the replica has moved", protectedBy("a", "c"))
	w.halts("g")
	p.ok(nil, os.WriteFile(filepath.Join(a.cfg.GuestDir("g"), "disk0.raw"), append([]byte("latest"), make([]byte, 1<<20-6)...), 0o600))

	b.stop()
	w.points(good, restorepoint.Unavailable)
	newest := console.RestoreRequest{At: time.Now(), Confirm: "g"}
	requireError(t, "without its host", second(api.Restore(ctx, "g", newest)), console.CodeRefused, "unreachable", "next older one is backup "+points[0].ID)
	b.start()
	b.catchesUp()
	w.points(good, good)
	w.does(api.Restore(ctx, "g", newest))
	b.diskHolds("g", "disk 0 of b")
	w.sees("b is its host again", func(g *console.Guest) bool { return slices.Equal(g.Spec.Hosts, []string{"b", "a"}) })

	list, err := api.RestorePoints(ctx, "g")
	p.ok(nil, err)
	w.does(api.Restore(ctx, "g", console.RestoreRequest{Point: list.Points[len(list.Points)-1].ID, Confirm: "g", NoUndo: true}))
	a.diskHolds("g", "latest")

	// The guest's only host is destroyed and revoked.
	p.ok(api.Start(ctx, "g", console.StartRequest{}))
	w.givesHosts("a", "c")
	w.sees("protected", protectedBy("a", "c"))
	p.ok(api.Switchover(ctx, "g", console.SwitchoverRequest{}))
	w.givesHosts("c")
	c.burns()
	p.ok(a.client.RemoveMember(ctx, "c", console.RemoveMemberRequest{Confirm: "c", Revoke: true}))
	w.eventually("the witness knows it", func() bool {
		return second(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", DryRun: true, NoUndo: true})) == nil
	})
	requireError(t, "without the current disks", second(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", Confirm: "g"})), console.CodeRefused, "was lost", "--no-undo")
	w.does(api.Revert(ctx, "g", console.RestoreRequest{Snapshot: "s", Confirm: "g", NoUndo: true}))

	// Another guest gets its name.
	p.ok(api.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}))
	s.Identity.UUID = "6f1c2a34-5b6d-4e7f-8a9b-0c1d2e3f4a5b"
	p.ok(api.Create(ctx, console.CreateRequest{Name: "g", Spec: s}))
	w.points(restorepoint.OtherGuest)
	if begun, err := api.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true}); err != nil || !strings.Contains(w.ends(begun.Job), "another guest") {
		t.Errorf("a backup into the other guest's series: %+v, %v", begun, err)
	}
	requireError(t, "the other guest's backup", second(api.Restore(ctx, "g", console.RestoreRequest{Directory: dir, Confirm: "g"})), console.CodeRefused, "--other-guest")
	w.does(api.Restore(ctx, "g", console.RestoreRequest{Directory: dir, Confirm: "g", OtherGuest: true}))
	a.diskHolds("g", "disk 0 of a")
}
