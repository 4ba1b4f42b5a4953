package member

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/server/api"
)

// Every operation on a guest is listed here by its route, or in api.Settings, or is tried by TestBackupsCarryAllSettings.
const (
	changesSpec     = "cdrom cpu hardware hosts"
	storesNoSetting = "agent backup backup-adopt backup-run backup-stop balloon cancel clone console delete-snapshot discard-memory drill dump export export-point " +
		"export-stop fault list-files move-disk protect read-files reboot rename renew reset restore resume revert scan-backups screen snapshot start stop stop-drill support suspend switchover"
)

func TestBackupsCarryAllSettings(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	uplinktest.Bridge(t, "lan") // a drill needs a NIC
	p := newPlanned(t)
	ctx, w, c, s := t.Context(), p.w, p.w.client, spec()
	p.ok(c.Create(ctx, console.CreateRequest{Name: "sql", Spec: s}))
	s.Disks[0].SizeBytes, s.Nets, s.StartAfter, s.StopMS = 1<<20, []raftstate.NetSpec{{Bridge: "lan", MAC: "02:00:00:00:00:07"}}, []string{"sql"}, 7000
	p.ok(c.Create(ctx, console.CreateRequest{Name: "ehr", Spec: s}))
	later := "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")
	settings := map[string]struct {
		set func() error
		get func(*console.Guest) any
	}{
		"labels": {func() error {
			return second(c.SetLabels(ctx, "ehr", console.LabelsRequest{AddTags: []string{"clinical"}, Note: new("call Ada")}))
		}, func(g *console.Guest) any { return []any{g.Tags, g.Note} }},
		"objective": {func() error {
			return second(c.SetObjective(ctx, "ehr", console.SetObjectiveRequest{UnprotectedMaxSeconds: 600}))
		}, func(g *console.Guest) any { return g.Objective }},
		"backup-plan": {func() error {
			return second(c.SetBackupPlan(ctx, "ehr", console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: p.dir, When: later, Keep: 5}}))
		}, func(g *console.Guest) any { return deref(g.Backups).Plan }},
		"snapshot-schedule": {func() error {
			return second(c.ScheduleSnapshots(ctx, "ehr", console.ScheduleSnapshotsRequest{SnapshotPlan: console.SnapshotPlan{When: later, KeepSeconds: 3600}}))
		}, func(g *console.Guest) any { return deref(g.SnapshotSchedule).Plan }},
		"drill-plan": {func() error {
			return second(c.PlanDrills(ctx, "ehr", console.DrillPlanRequest{Schedule: later, Drill: console.Drill{Address: "10.0.0.5/24", Probes: []string{"tcp:22"}}}))
		}, func(g *console.Guest) any {
			plan := deref(deref(g.Drill).Plan)
			return []any{plan.Schedule, plan.Request}
		}},
		"placement": {func() error {
			return second(c.SetGuestPlacement(ctx, "ehr", console.GuestPlacementRequest{Pool: &placement.Rule{Apart: []string{"sql"}}}))
		}, func(g *console.Guest) any { return g.Pool }},
	}
	for _, route := range api.Routes() {
		name, is := strings.CutPrefix(route.Pattern, "POST /api/v1/guests/{name}/")
		inSpec := slices.ContainsFunc(api.Settings, func(s *api.Setting) bool { return s.Route == route.Pattern })
		if is && !inSpec && settings[name].set == nil && !slices.Contains(strings.Fields(changesSpec+" "+storesNoSetting), name) {
			t.Errorf("if %s stores a setting outside the spec, add that to cluster/backup/settings and to this test; otherwise list it above", name)
		}
	}

	bare := w.finds("ehr", "it exists", func(*console.Guest) bool { return true })
	for _, setting := range settings {
		p.ok(nil, setting.set())
	}
	all := func(g, like *console.Guest, want bool) bool {
		for _, setting := range settings {
			if reflect.DeepEqual(setting.get(g), setting.get(like)) != want {
				return false
			}
		}
		return true
	}
	before := w.finds("ehr", "it has every setting", func(g *console.Guest) bool { return all(g, bare, false) })
	dir := filepath.Join(p.dir, "manual")
	p.ok(nil, os.Mkdir(dir, 0o700))
	for _, guest := range []string{"ehr", "sql"} {
		begun, err := c.Backup(ctx, guest, console.BackupRequest{Directory: dir, Series: true})
		if p.ok(nil, err); w.ends(begun.Job) != "" {
			t.Fatal(w.ends(begun.Job))
		}
		p.ok(c.Delete(ctx, guest, console.DeleteRequest{Confirm: guest}))
	}

	w.does(c.Restore(ctx, "ehr", console.RestoreRequest{Directory: dir, As: "copy"}))
	w.finds("copy", "it has no setting", func(g *console.Guest) bool { return all(g, bare, true) })
	for _, guest := range []string{"ehr", "sql"} { // against their start order
		w.does(c.Restore(ctx, guest, console.RestoreRequest{Directory: dir}))
	}
	after := w.finds("ehr", "it has its settings", func(g *console.Guest) bool { return all(g, before, true) })
	if after.Spec.Identity.UUID = ""; !reflect.DeepEqual(after.Spec, before.Spec) {
		t.Errorf("the spec %+v was %+v", after.Spec, before.Spec)
	}
}

func TestARestoredGuestFollowsItsPolicyOrACopyOfIt(t *testing.T) {
	t.Parallel()
	ctx, a, s := t.Context(), newLoneSite(t, "a"), spec()
	s.Hosts, s.Disks[0].SizeBytes = []string{"a"}, 1<<20
	a.make("g", s, runsOn("a"))
	a.ok(a.client.SetLabels(ctx, "g", console.LabelsRequest{AddTags: []string{"clinical"}}))
	plan := console.BackupPlan{Directory: a.plans, When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")}
	a.ok(a.client.SetBackupPolicy(ctx, console.SetBackupPolicyRequest{BackupPolicy: console.BackupPolicy{Name: "gold", Tag: "clinical", Plan: plan}}))
	a.runsPlan("g")
	a.points(restorepoint.Good)
	a.halts("g")
	for _, policy := range []string{"gold", ""} {
		a.ok(a.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}))
		if policy == "" {
			a.ok(a.client.RemoveBackupPolicy(ctx, "gold", console.BackupOrder{}))
		}
		a.does(a.client.Restore(ctx, "g", console.RestoreRequest{Directory: a.plans}))
		a.sees("it is backed up", func(g *console.Guest) bool { return deref(g.Backups).Plan != nil && g.Backups.Policy == policy })
	}
}

func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// A guest is retired after its last copy, another one is restarted after it, and a third is retired at the recovery site.
func TestRetiredGuestsStayStoppedInAFailoverAndAFailback(t *testing.T) {
	t.Parallel()
	ctx, north, south := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	guests := []string{"g", "later", "retired"}
	backsUp := func(s loneSite, to loneSite) {
		for _, guest := range guests {
			s.runsPlan(guest)
			to.eventually("the copy of "+guest+" is here", func() bool {
				all, _ := to.client.Sites(ctx)
				return len(all) > 0 && slices.ContainsFunc(all[0].Copies, func(c site.Copy) bool { return c.Guest == guest && hasArrived(c) })
			})
		}
	}
	takesOver := func(s loneSite, name string, running ...string) {
		t.Helper()
		s.eventually("it would start "+strings.Join(running, " and "), func() bool {
			plan, err := s.client.TakeOverSite(ctx, name, console.SiteTakeoverRequest{DryRun: true})
			return err == nil && !slices.ContainsFunc(plan.Guests, func(g site.Taken) bool { return g.Stopped == slices.Contains(running, g.Guest) })
		})
		s.ok(s.client.TakeOverSite(ctx, name, console.SiteTakeoverRequest{Confirm: name}))
		for _, guest := range guests {
			g := s.finds(guest, "it is restored with its plan", func(g *console.Guest) bool { return deref(g.Backups).Plan != nil })
			if runs := g.Assignment.Desired == raftstate.DesiredRunning; runs != slices.Contains(running, guest) {
				t.Errorf("%s is meant to be %s on %s", guest, g.Assignment.Desired, s.cfg.Name)
			}
		}
		for _, guest := range running {
			s.finds(guest, "it runs", runsOn(s.cfg.Name))
		}
	}
	for _, guest := range guests {
		north.plansGuest(guest, 1<<16, 1)
	}
	north.sendsTo(south, "north", console.SiteFrom{})
	north.halts("g")
	backsUp(north, south)
	north.halts("retired")
	north.ok(north.client.Start(ctx, "g", console.StartRequest{}))
	takesOver(south, "north", "g", "later")

	north.ok(north.client.RemoveSite(ctx, "there", console.SiteOrder{}))
	for _, guest := range guests {
		north.halts(guest)
		north.ok(north.client.Delete(ctx, guest, console.DeleteRequest{Confirm: guest}))
	}
	south.halts("later")
	south.sendsTo(north, "back", console.SiteFrom{})
	south.halts("g")
	backsUp(south, north)
	takesOver(north, "back", "g")
}
