package member

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
)

func (s loneSite) renames(pairs ...string) {
	s.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		s.eventually(pair[0]+" is renamed", func() bool { // a backup may still be ending
			_, err := s.client.Rename(s.t.Context(), pair[0], console.RenameRequest{NewName: pair[1]})
			if err != nil && !strings.Contains(err.Error(), "backup") {
				s.t.Fatal(err)
			}
			return err == nil
		})
	}
}

// hasPoints waits until a guest has good restore points of a kind, whose files bear these names.
func (s loneSite) hasPoints(guest string, kind restorepoint.Kind, names ...string) (points []console.RestorePoint) {
	s.t.Helper()
	s.eventually("the restore points of "+guest, func() bool {
		list, _ := s.client.RestorePoints(s.t.Context(), guest)
		points = slices.DeleteFunc(deref(list).Points, func(p console.RestorePoint) bool { return p.Kind != kind })
		return slices.EqualFunc(points, names, func(p console.RestorePoint, name string) bool {
			return p.Guest == name && (p.Status == restorepoint.Good || p.Offsite)
		})
	})
	return points
}

// writesAndHalts gives a guest's stopped disk the data of its backups, which a stand-in process does not do.
func (s loneSite) writesAndHalts(guest string, disk []byte) {
	s.t.Helper()
	s.halts(guest)
	s.ok(nil, os.WriteFile(filepath.Join(s.cfg.GuestDir(guest), "disk0.raw"), disk, 0o600))
}

func TestRenameKeepsRestorePoints(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newLoneSite(t, "a")
	c := s.client
	disks := map[string][]byte{"g": s.plansGuest("g", 1<<20, 1), "h": s.plansGuest("h", 1<<20, 1)}
	plan := func(guest string, lock int64) {
		p := console.BackupPlan{Directory: s.plans, When: "every 366d", Keep: 1, FullEvery: 1, LockSeconds: lock}
		s.ok(c.SetBackupPlan(ctx, guest, console.SetBackupPlanRequest{Reset: true, BackupPlan: p, AllowDeletion: true}))
	}
	plan("g", longLock)
	plan("h", 0)
	requireError(t, "a running guest", second(c.Rename(ctx, "g", console.RenameRequest{NewName: "x"})), console.CodeRefused, "stop it first")
	for guest, disk := range disks {
		s.runsPlan(guest)
		s.hasPoints(guest, restorepoint.Backup, guest)
		s.writesAndHalts(guest, disk)
	}
	s.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "before"}))
	locked := s.hasPoints("g", restorepoint.Backup, "g")[0]
	s.ok(c.PlaceHold(ctx, console.HoldRequest{Guest: "g"}))
	requireError(t, "a name in use", second(c.Rename(ctx, "g", console.RenameRequest{NewName: "h"})), console.CodeExists, "h")

	s.renames("g", "x", "h", "g", "x", "h")
	s.stop()
	s.start()
	s.catchesUp()
	if p := s.hasPoints("h", restorepoint.Backup, "g")[0]; p.ID != locked.ID || p.LockSeconds != longLock || !slices.Contains(p.Retention, "hold") {
		t.Errorf("the locked backup was %+v, and is %+v", locked, p)
	}
	s.hasPoints("h", restorepoint.Snapshot, "g")
	s.hasPoints("g", restorepoint.Snapshot)
	s.hasPoints("g", restorepoint.Backup, "h")
	s.restoresTo(console.RestoreRequest{At: time.Now().Add(time.Minute)}, disks["h"])
	s.restoresTo(console.RestoreRequest{Directory: s.plans}, disks["h"])
	s.ok(c.ReleaseHold(ctx, console.HoldRequest{Guest: "h"}))

	s.runsPlan("h")
	if p := s.hasPoints("h", restorepoint.Backup, "g", "h"); p[0].UUID != p[1].UUID {
		t.Errorf("the UUID has changed: %+v", p)
	}
	s.runsPlan("g")
	s.hasPoints("g", restorepoint.Backup, "g") // the plan has deleted the older one
	s.does(c.Restore(ctx, "h", console.RestoreRequest{Point: locked.ID, Confirm: "h"}))
	s.does(c.Revert(ctx, "h", console.RestoreRequest{Snapshot: "before", Confirm: "h"}))
	if got, err := os.ReadFile(filepath.Join(s.cfg.GuestDir("h"), "disk0.raw")); err != nil || !slices.Equal(got, disks["g"]) {
		t.Errorf("the guest has another disk: %v", err)
	}

	s.renames("h", "y")
	s.runsPlan("y")
	s.eventually("a new cluster would find each guest once", func() bool {
		stored, _ := c.StoredGuests(ctx, s.plans)
		var names []string
		for _, g := range deref(stored).Guests {
			names = append(names, g.Name)
		}
		return slices.Equal(slices.Sorted(slices.Values(names)), []string{"g", "y"})
	})
	other := newLoneSite(t, "c")
	other.does(other.client.Restore(ctx, "y", console.RestoreRequest{Directory: s.plans, Hosts: []string{"c"}}))
	other.finds("y", "it has its UUID", func(g *console.Guest) bool { return g.Spec.Identity.UUID == locked.UUID })
}

func TestRenameKeepsSettingsAndHistory(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newLoneSite(t, "a")
	c, follower := s.client, spec()
	s.plansGuest("g", 1<<20, 1)
	follower.Hosts, follower.StartAfter = []string{"a"}, []string{"g"}
	s.ok(c.Create(ctx, console.CreateRequest{Name: "app", Spec: follower}))
	s.ok(c.SetLabels(ctx, "g", console.LabelsRequest{AddTags: []string{"clinical"}}))
	s.ok(c.SetObjective(ctx, "g", console.SetObjectiveRequest{UnprotectedMaxSeconds: 600}))
	var mail alert.Receiver
	mail.Name, mail.Kind, mail.To, mail.Server, mail.Guests = "night", alert.Email, []string{"night@hospital.example"}, freeAddress(t), []string{"app", "g"}
	s.ok(c.AddReceiver(ctx, console.AddReceiverRequest{Receiver: mail}))
	s.runsPlan("g")
	uuid := s.hasPoints("g", restorepoint.Backup, "g")[0].UUID
	s.halts("g")

	s.renames("g", "ehr")
	s.plansGuest("g", 1<<20, 1)
	s.finds("ehr", "it has its settings", func(g *console.Guest) bool {
		return len(g.Tags) == 1 && g.Objective != nil && deref(g.Backups).Plan != nil
	})
	s.finds("g", "it has none of them", func(g *console.Guest) bool { return len(g.Tags) == 0 && g.Objective == nil })
	s.finds("app", "it keeps its start order", func(g *console.Guest) bool { return slices.Equal(g.Spec.StartAfter, []string{"ehr"}) })
	if all, err := c.Receivers(ctx); err != nil || !slices.Equal(all[0].Guests, []string{"app", "ehr"}) {
		t.Errorf("the receivers are %+v: %v", all, err)
	}
	s.runsPlan("g")
	if p := s.hasPoints("g", restorepoint.Backup, "g")[0]; p.UUID == uuid {
		t.Errorf("the new guest has the UUID or the backup of the renamed one: %+v", p)
	}
	s.hasPoints("ehr", restorepoint.Backup, "g")
	if deleted, err := c.DeletedGuests(ctx); err != nil || len(deleted) > 0 {
		t.Errorf("the deleted guests are %+v: %v", deleted, err)
	}
	for guest, want := range map[string]bool{"ehr": true, "g": false} {
		list, err := c.Tasks(ctx, console.TasksQuery{Guest: guest})
		if s.ok(nil, err); slices.ContainsFunc(list.Tasks, func(t console.Task) bool { return t.What == "stop" }) != want {
			t.Errorf("the tasks of %s are %+v", guest, list.Tasks)
		}
	}
}

func TestRenameKeepsASiteCopy(t *testing.T) {
	t.Parallel()
	ctx, north, south := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	disk := north.plansGuest("g", 1<<20, 1)
	line := north.sendsTo(south, "north", console.SiteFrom{})
	to := console.SiteTo{Address: line.address, Guests: []string{"g"}, RateBytes: 64 << 10}
	north.ok(north.client.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "there", To: &to}}))
	north.runsPlan("g")
	north.copyOf("g", "it was sent", hasArrived)
	north.writesAndHalts("g", disk)

	north.renames("g", "ehr")
	north.copyOf("ehr", "it is being sent", func(c site.Copy) bool { return c.Sending })
	if g := south.dryRun(console.SiteTakeoverRequest{Guests: []string{"g"}, Before: time.Now()}); !g.Waits() {
		t.Errorf("until the new copy arrives, a site failover gives %+v", g)
	}
	south.copyOf("g", "it counts as long as it is the only copy", func(c site.Copy) bool { return !c.Deleted })
	north.copyOf("ehr", "it was sent", hasArrived)
	south.copyOf("g", "it is superseded", func(c site.Copy) bool { return c.Deleted })
	north.hasPoints("ehr", restorepoint.SiteCopy, "g", "ehr")
}

// g replaces h, which is kept as old for a while.
func TestRenamedGuestsKeepTheirPointsWhenDeleted(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newLoneSite(t, "a")
	c, uuids := s.client, map[string]string{}
	for _, guest := range []string{"g", "h"} {
		disk := s.plansGuest(guest, 1<<20, 1)
		p := console.BackupPlan{Directory: s.plans, When: "every 366d", Keep: 9, LockSeconds: longLock}
		s.ok(c.SetBackupPlan(ctx, guest, console.SetBackupPlanRequest{Reset: true, BackupPlan: p}))
		s.runsPlan(guest)
		uuids[guest] = s.hasPoints(guest, restorepoint.Backup, guest)[0].UUID
		s.writesAndHalts(guest, disk)
	}
	s.does(c.Snapshot(ctx, "h", console.SnapshotRequest{Snapshot: "foreign"}))
	s.hasPoints("h", restorepoint.Snapshot, "h")
	s.renames("h", "old", "g", "h")
	for _, guest := range []string{"old", "h"} {
		s.ok(c.Delete(ctx, guest, console.DeleteRequest{Confirm: guest}))
	}
	s.stop()
	s.start()
	s.catchesUp()
	s.hasPoints("h", restorepoint.Snapshot)
	s.hasPoints("old", restorepoint.Backup, "h")
	s.eventually("the snapshot is set aside", func() bool {
		aside, _ := filepath.Glob(filepath.Join(s.cfg.StateDir, "deleted", "*.snapshots"))
		return len(aside) == 1
	})
	restores := func(at loneSite) {
		t.Helper()
		at.does(at.client.Restore(ctx, "h", console.RestoreRequest{Directory: s.plans, Hosts: []string{at.cfg.Name}}))
		if g := at.finds("h", "it exists", func(*console.Guest) bool { return true }); g.Spec.Identity.UUID != uuids["g"] {
			t.Errorf("%s has restored %s, and the guests were %v", at.cfg.Name, g.Spec.Identity.UUID, uuids)
		}
	}
	restores(s)
	s.finds("h", "it has its plan", func(g *console.Guest) bool { return deref(g.Backups).Plan != nil })
	s.runsPlan("h")
	s.hasPoints("h", restorepoint.Backup, "g", "h")
	restores(newLoneSite(t, "c"))
}
