package member

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// retains waits until the listed backups, and no others on disk, have these reasons.
func (p *planned) retains(want ...string) (points []console.RestorePoint) {
	p.Helper()
	p.w.eventually("retention is "+strings.Join(want, " | "), func() bool {
		list, err := p.w.client.RestorePoints(p.Context(), "g")
		if files, _ := filepath.Glob(p.dir + "/*/g-disk0.*.index*"); err != nil || len(files) != len(want) {
			return false
		}
		points = list.Points
		return slices.EqualFunc(points, want, func(b console.RestorePoint, reasons string) bool {
			return strings.Join(b.Retention, " ") == reasons && !b.Verified.IsZero()
		})
	})
	return points
}

func TestBackupPolicies(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	ctx, c := t.Context(), p.w.client
	plan := *p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }).Plan
	plan.Keep, plan.Check = 1, false
	all := console.SetBackupPolicyRequest{BackupPolicy: console.BackupPolicy{Name: "all", Plan: plan}}
	plan.KeepYearly = 10
	gold := console.SetBackupPolicyRequest{BackupPolicy: console.BackupPolicy{Name: "gold", Tag: "vital", Plan: plan}}
	unplanned := func(want ...string) {
		t.Helper()
		p.w.eventually("the status names the guests without a plan", func() bool {
			s, err := c.Status(ctx)
			return err == nil && slices.Equal(s.WithoutBackupPlan, want)
		})
	}
	backUp := func(folder string, number int) { t.Helper(); p.run(); p.made(folder, number) }
	p.ok(c.SetBackupPolicy(ctx, gold))
	p.ok(c.RemoveBackupPlan(ctx, "g", console.BackupOrder{}))
	unplanned("g")
	p.ok(c.SetLabels(ctx, "g", console.LabelsRequest{AddTags: []string{"vital"}}))
	p.ok(c.SetBackupPolicy(ctx, all))
	unplanned()
	requireError(t, "removing a policy's plan", second(c.RemoveBackupPlan(ctx, "g", console.BackupOrder{})), console.CodeRefused, "follows backup policy gold")

	// The yearly backup outlasts the rest of its chain, and is not read again for that.
	backUp("0001", 1)
	yearly := p.retains("recent yearly")[0]
	backUp("0001", 2)
	backUp("0002", 1)
	if now := p.retains("yearly", "recent")[0]; now.ID != yearly.ID || !now.Verified.Equal(yearly.Verified) {
		t.Errorf("%+v was %+v", now, yearly)
	}
	if begun, err := c.Restore(ctx, "g", console.RestoreRequest{Point: yearly.ID, As: "x"}); err != nil || p.w.ends(begun.ID) != "" {
		t.Errorf("restore from the shortened chain: %v", err)
	}
	gold.Plan.KeepYearly, gold.Reset = 0, true
	requireError(t, "a forgotten rule", second(c.SetBackupPolicy(ctx, gold)), console.CodeNeedsConfirmation, "deletes 1 existing backup")

	// Removing the tag deletes no backup until an administrator requests it.
	if g, err := c.SetLabels(ctx, "g", console.LabelsRequest{RemoveTags: []string{"vital"}}); err != nil || !strings.Contains(strings.Join(g.Warnings, ""), "all replaces backup policy gold") {
		t.Fatalf("%+v, %v", g, err)
	}
	backUp("0003", 1)
	backUp("0003", 2)
	p.retains("held", "held", "recent", "recent")
	if e, err := c.AdoptBackups(ctx, "g", console.BackupOrder{}); err != nil || len(e.Expiring) != 2 || e.Expiring[0].ID != yearly.ID {
		t.Fatalf("%+v, %v", e, err)
	}
	backUp("0004", 1)
	p.retains("recent")
	unplanned()
	p.ok(c.RemoveBackupPolicy(ctx, "all", console.BackupOrder{}))
	unplanned("g", "x")
}

func TestRemovedPlanStillGuardsItsBackups(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	plan := *p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }).Plan
	plan.Keep, plan.FullEvery, plan.KeepYearly = 1, 1, 10
	p.ok(p.set(plan))
	for _, folder := range []string{"0001", "0002"} {
		p.run()
		p.made(folder, 1)
	}
	p.retains("yearly", "recent")
	p.ok(p.w.client.RemoveBackupPlan(t.Context(), "g", console.BackupOrder{}))
	plan.KeepYearly = 0
	requireError(t, "a forgotten rule", second(p.set(plan)), console.CodeNeedsConfirmation, "deletes 1 existing backup")
	p.ok(p.w.client.SetBackupPlan(t.Context(), "g", console.SetBackupPlanRequest{Reset: true, BackupPlan: plan, AllowDeletion: true}))
}
